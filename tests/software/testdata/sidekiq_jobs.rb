# The jobs of a Sidekiq worker and, when run as a program, their producer. See queues_test.go.
require "sidekiq"
require "sidekiq/api"

if ENV["SETTINGS"]
  load ENV["SETTINGS"]
else
  redis = { url: "#{ENV['NODE']}/1", ssl_params: { ca_file: ENV["REDIS_CA"] } }
  Sidekiq.configure_client { |config| config.redis = redis }
  Sidekiq.configure_server { |config| config.redis = redis }
end
Sidekiq.configure_server { |config| config.options[:poll_interval_average] = 0.2 } # for scheduled jobs and retries

class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 1 } # Sidekiq adds up to 9 seconds

  def perform(id)
    path = File.join(ENV["DONE"], id)
    if id.start_with?("retry") && !File.exist?("#{path}.failed")
      File.write("#{path}.failed", "")
      raise "the first attempt fails"
    end
    if id.start_with?("busy")
      sleep 0.02 while File.exist?(File.join(ENV["DONE"], "hold"))
      sleep rand(0.01..0.03)
    end
    File.write(path, "#{Time.now.to_f}\n", mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  $stdin.each_line(chomp: true) do |id|
    id.start_with?("later") ? Job.perform_in(1, id) : Job.perform_async(id)
    puts id
  rescue Redis::BaseError => e
    puts "failed: #{e.inspect}"
  end

  require "rack/mock"
  require "sidekiq/web"
  session = { "rack.session" => {} }
  %w[/ /stats /busy /queues /queues/default /retries /scheduled /morgue].each do |page|
    response = Rack::MockRequest.new(Sidekiq::Web).get(page, session)
    raise "the dashboard's page #{page}: #{response.status}" unless response.ok?
  end
  missing = Sidekiq::WebApplication::REDIS_KEYS - Sidekiq.redis_info.keys
  raise "INFO lacks #{missing}" unless missing.empty?
end
