"""Two members of a Patroni cluster compete for the leader's key, and hand it over."""
import os
import sys
import time

from patroni.dcs.etcd3 import Etcd3


def member(name):
    return Etcd3({'name': name, 'scope': 'demo', 'namespace': '/service', 'ttl': 300, 'retry_timeout': 60,
                  'loop_wait': 1, 'hosts': [sys.argv[1]], 'username': 'patroni', 'password': 'secret'})


def sees(dcs, condition):
    """Patroni reads from a cache that a watch fills."""
    while not condition(dcs.get_cluster(True) if 'force' in dcs.get_cluster.__code__.co_varnames else dcs.get_cluster()):
        time.sleep(0.05)


a, b = member('a'), member('b')
a.get_cluster(), b.get_cluster()
assert a.initialize(create_new=True, sysid='1') and not b.initialize(create_new=True, sysid='2')
assert a.set_config_value('{"ttl": 300}')
assert a.touch_member({'role': 'master'}) and b.touch_member({'role': 'replica'})
assert a.attempt_to_acquire_leader() and not b.attempt_to_acquire_leader()
for dcs in a, b:
    sees(dcs, lambda c: c.leader and c.leader.name == 'a' and len(c.members) == 2)
assert a.refresh_lease() is not None
assert a.delete_leader()
sees(b, lambda c: not c.leader)
assert b.attempt_to_acquire_leader()
sees(a, lambda c: c.leader and c.leader.name == 'b')
assert b.delete_cluster()
sees(a, lambda c: not c.members)
print('all is well', flush=True)
os._exit(0)  # the threads of the watches never end
