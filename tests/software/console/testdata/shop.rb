# The Sidekiq jobs of a small shop, in database 1. Run as a program, it enqueues a backlog; with
# the argument "flow", it keeps on enqueuing.
require "sidekiq"

redis = { url: "#{ENV['NODE']}/1" }
Sidekiq.configure_client { |config| config.redis = redis }
Sidekiq.configure_server { |config| config.redis = redis }

class OrderMailer
  include Sidekiq::Worker
  sidekiq_options queue: "mailers"
  def perform(*) = sleep(rand * 0.5)
end

class ResizeImage
  include Sidekiq::Worker
  def perform(*) = sleep(rand * 0.4)
end

class ChargeCard
  include Sidekiq::Worker
  sidekiq_options queue: "payments"
  sidekiq_retry_in { 600 }
  def perform(order, _cents) = (order % 9).zero? ? raise(IOError, "the gateway timed out") : sleep(0.2)
end

class RemindOfCart
  include Sidekiq::Worker
  def perform(*) = nil
end

if $PROGRAM_NAME == __FILE__ && ARGV.empty?
  Sidekiq::Client.push_bulk("class" => OrderMailer, "args" => (1..1200).map { |i| [70_000 + i, "confirmation"] })
  Sidekiq::Client.push_bulk("class" => ResizeImage, "args" => (1..900).map { |i| ["products/#{i}.jpg", 640] })
  60.times { |i| ChargeCard.perform_async(70_002 + i, 1990) }
  25.times { |i| RemindOfCart.perform_in(1800 + 60 * i, 9_007_199_254_740_993 + i) }
elsif $PROGRAM_NAME == __FILE__
  (1..).each do |i|
    rand(0..6).times { OrderMailer.perform_async(80_000 + i, "shipped") }
    ChargeCard.perform_async(80_000 + i, 4500) if rand < 0.8
    sleep 0.2
  end
end
