"""Arguments: the HTTP address of a follower, and the process id of the leader.

Two members of Patroni use its Consul layer, as their main loops would.
"""
import os
import signal
import sys
import time

from patroni.dcs.consul import Consul
from patroni.postgresql.mpp import get_mpp
from patroni.version import __version__

TTL = 8


def member(name):
    return Consul({"name": name, "scope": "pg", "namespace": "/service", "host": sys.argv[1],
                   "ttl": TTL, "loop_wait": 1, "retry_timeout": 20}, get_mpp({}))


a, b = member("a"), member("b")
assert a.initialize(sysid="1") and not b.initialize(sysid="2")
assert a.set_config_value('{"ttl": 8}')
for m in a, b:
    m.get_cluster()
    assert m.touch_member({"conn_url": "postgres://127.0.0.1/pg", "state": "running"})
assert a.attempt_to_acquire_leader() and not b.attempt_to_acquire_leader()
cluster = b.get_cluster()
assert cluster.leader.name == "a" and len(cluster.members) == 2, cluster
b.watch(cluster.leader.version, 1)  # the first call always returns at once
assert not b.watch(cluster.leader.version, 1), "a change that was none"

seen = a.get_cluster()
os.kill(int(sys.argv[2]), signal.SIGKILL)
assert a.update_leader(seen, 1), "the primary would demote itself"
assert not b.attempt_to_acquire_leader()
renewed = time.monotonic()
assert a.update_leader(seen, 2)
assert b.get_cluster().leader.name == "a"

# Now a falls silent. It counts on its lock for the whole TTL.
while not b.watch(cluster.leader.version, 2):
    assert b.refresh_session() is False, "b has lost its session"
    assert time.monotonic() < renewed + 60, "the lock does not end"
assert time.monotonic() - renewed >= TTL, "there could be two primaries"
while not b.attempt_to_acquire_leader():  # the lock delay is a millisecond
    assert time.monotonic() < renewed + 60
cluster = b.get_cluster()
assert cluster.leader.name == "b" and [m.name for m in cluster.members] == ["b"], cluster
assert b.delete_cluster()
print(__version__)
