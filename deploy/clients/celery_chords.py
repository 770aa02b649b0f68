# Makes Celery's chords survive a failover. Paste this below part 3 of Celery's settings, from
# docs/queues.md or docs/load-balancer.md, which define `secure` and `Results`.
#
# A chord then sends its callback once. Like any job, that callback can still run twice.
# Keep result_chord_ordered at its default.
from contextlib import suppress
from redis import backoff, exceptions, retry, sentinel

# Without this class, redis-py 6 repeats a command at the old master, and does not ask the Sentinels.
class Connection(sentinel.SentinelManagedSSLConnection if secure else sentinel.SentinelManagedConnection):
    def _connect(self):
        self.host, self.port = self.connection_pool.get_master_address()
        return super()._connect()

class Results(Results):
    # Without retries, a broken connection keeps a chord from calling back. redis-py 5 needs
    # retry_on_error for them.
    def _get_pool(self, **params):
        params.update(connection_class=Connection, retry=retry.Retry(backoff.ConstantBackoff(0.5), 10))
        return super()._get_pool(**params, retry_on_error=[exceptions.ConnectionError, exceptions.TimeoutError])

    # A part that is counted again would make the chord call back twice, or too early. The lock lets
    # one part of each chord be counted at a time. A failover can leave it taken for 20 s.
    def on_chord_part_return(self, request, *args, **options):
        parts = self.get_key_for_group(str(request.group), ".j")
        place = "+inf" if request.group_index is None else request.group_index
        with suppress(exceptions.LockError), self.client.lock(parts + b".lock", timeout=20, sleep=0.01):
            for counted in self.client.zrangebyscore(parts, place, place):
                if str(request.id).encode() in counted:
                    self.client.zrem(parts, counted)
            super().on_chord_part_return(request, *args, **options)
