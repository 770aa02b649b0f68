# Runs a job of Sidekiq 7 again, about a minute after its worker was killed. Paste this below
# Sidekiq's settings, from docs/queues.md or docs/load-balancer.md.
#
# The fetcher keeps each running job in a list of its process. When the heartbeat of a process has
# expired, the other processes put its jobs back. That costs two more round trips for each job.
# After an outage of over a minute, all heartbeats have expired, so the running jobs may run twice.
#
# The free Sidekiq has no such fetcher, and we do not test Sidekiq Pro's super_fetch. The gem
# gitlab-sidekiq-fetcher 0.8 does the same for Sidekiq 6. Later versions of Sidekiq ignore that gem,
# although it logs that it is active.
require "sidekiq/fetch"

class ReliableFetch < Sidekiq::BasicFetch
  Work = Struct.new(:queue, :job, :list, :config) do
    def queue_name = queue.delete_prefix("queue:")
    def acknowledge = config.redis { |redis| redis.lrem(list, 0, job) }
    def requeue = config.redis { |redis| redis.multi { |tx| tx.lrem(list, 0, job); tx.rpush(queue, job) } }
  end

  def retrieve_work
    popped = super or return
    work = Work.new(popped.queue, popped.job, "running #{identity} #{popped.queue}", config)
    redis { |redis| redis.multi { |tx| tx.lpush(work.list, work.job); tx.sadd("running", work.list) } }
    work
  rescue RedisClient::Error
    work or raise # a job that could not be recorded must still run
  end

  def bulk_requeue(works) = works.each(&:requeue)

  def self.recover(redis)
    redis.smembers("running").each do |list|
      _, process, queue = list.split(" ", 3)
      next if redis.exists(process) == 1
      nil while redis.lmove(list, queue, "LEFT", "RIGHT")
      redis.srem("running", list)
    end
  end
end

Sidekiq.configure_server do |config|
  config[:fetch_class] = ReliableFetch
  config.on(:beat) { config.redis { |redis| ReliableFetch.recover(redis) } }
end
