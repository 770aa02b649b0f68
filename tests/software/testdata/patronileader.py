"""Arguments: the HTTPS address of a node, the file of its certificate's authority, and a token.

A primary of Patroni, at its default settings, renews its lock until its input ends. See
workers_test.go.
"""
import logging
import select
import sys

from patroni.dcs.consul import Consul
from patroni.postgresql.mpp import get_mpp

# The test shows this log if Patroni gives up. It has each failed try.
logging.basicConfig(format="%(asctime)s %(message)s")
logging.getLogger("patroni.utils").setLevel(logging.DEBUG)


def member(name):
    return Consul({"name": name, "scope": "pg", "namespace": "/service", "host": sys.argv[1],
                   "scheme": "https", "verify": True, "cacert": sys.argv[2], "token": sys.argv[3],
                   "ttl": 30, "loop_wait": 10, "retry_timeout": 10}, get_mpp({}))


primary, replica = member("primary"), member("replica")
assert primary.attempt_to_acquire_leader()
print("leads", flush=True)
while True:
    ended = select.select([sys.stdin], [], [], 0.2)[0]
    cluster = primary.get_cluster()
    assert cluster.leader.name == "primary", "the primary has lost its lock"
    assert primary.update_leader(cluster, 1), "the primary would demote itself"
    if ended:
        break
assert not replica.attempt_to_acquire_leader()
