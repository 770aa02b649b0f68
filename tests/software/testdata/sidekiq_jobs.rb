# The jobs of a Sidekiq worker and, when run as a program, their producer. See queues_test.go.
require "sidekiq"
require "sidekiq/api"
require "sidekiq/scheduled"

if ENV["SETTINGS"]
  load ENV["SETTINGS"]
else
  redis = { url: "#{ENV['NODE']}/1", ssl_params: { ca_file: ENV["REDIS_CA"] } }
  Sidekiq.configure_client { |config| config.redis = redis }
  Sidekiq.configure_server { |config| config.redis = redis }
end

def held? = File.exist?(File.join(ENV["DONE"], "hold"))

# Lets scheduled jobs and retries pile up with the backlog, so that a failure meets a busy poller.
class HeldPoller < Sidekiq::Scheduled::Enq
  def enqueue_jobs
    super unless held?
  end
end
Sidekiq.configure_server do |config|
  options = config.respond_to?(:options) ? config.options : config # Sidekiq 6 and 7
  options.merge!(poll_interval_average: 0.2, scheduled_enq: HeldPoller)
end

class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 1 } # Sidekiq adds up to 9 seconds

  def perform(id)
    path = File.join(ENV["DONE"], id)
    if id.include?("retry") && !File.exist?("#{path}.failed")
      File.write("#{path}.failed", "")
      raise "the first attempt fails"
    end
    if id.start_with?("stuck") && !File.exist?("#{path}.pid")
      sleep 2
      File.write("#{path}.pid", Process.pid)
      sleep 0.1 while File.exist?("#{path}.pid")
    end
    if id.start_with?("busy")
      sleep 0.02 while held?
      sleep rand(0.01..0.03)
    end
    File.write(path, "#{Time.now.to_f}\n", mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__ && ARGV == ["check"]
  dead = Sidekiq::DeadSet.new.map { |job| job.args.first } & $stdin.read.split
  dead.each { |id| File.write(File.join(ENV["DONE"], "wrong"), "#{id} is among the dead jobs\n", mode: "a") }
elsif $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  Sidekiq.logger.reopen($stderr)
  $stdin.each_line(chomp: true) do |id|
    id.include?("later") ? Job.perform_in(1, id) : Job.perform_async(id)
    puts id
  rescue StandardError => e
    puts "failed: #{e.inspect}"
  end

  require "rack/mock"
  require "sidekiq/web"
  session = { "rack.session" => {} }
  %w[/ /stats /busy /queues /queues/default /retries /scheduled /morgue].each do |page|
    response = Rack::MockRequest.new(Sidekiq::Web).get(page, session)
    raise "the dashboard's page #{page}: #{response.status}" unless response.ok?
  end
  missing = Sidekiq::WebApplication::REDIS_KEYS - Sidekiq.redis { |redis| redis.info }.keys
  raise "INFO lacks #{missing}" unless missing.empty?
end
