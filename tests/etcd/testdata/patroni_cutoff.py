"""Arguments: consul or etcd3, the address of the node that will be cut off, and that of another.

A primary of Patroni renews its lock through the first node, and a replica asks for the lock at the
second. The times keep the proportions of Patroni's defaults.
"""
import os
import sys
import threading
import time

from patroni.dcs.consul import Consul
from patroni.dcs.etcd3 import Etcd3

kind, own, other = sys.argv[1:]
STEP = 6


def member(name, host):
    config = {"name": name, "scope": kind, "namespace": "/service", "host": host,
              "ttl": 3 * STEP, "loop_wait": STEP, "retry_timeout": STEP}
    # With use_proxies, the member stays at its node, as if it were cut off together with that node.
    return Consul(config) if kind == "consul" else Etcd3({**config, "use_proxies": True})


def lead():
    try:
        while primary.get_cluster().leader.name == "primary" and primary.update_leader(1):
            time.sleep(STEP)
    finally:
        demoted.append(time.monotonic())


primary, replica, demoted = member("primary", own), member("replica", other), []
assert primary.attempt_to_acquire_leader()
while not primary.get_cluster().leader:
    time.sleep(0.05)
threading.Thread(target=lead, daemon=True).start()
print("leads", flush=True)
while not replica.attempt_to_acquire_leader():
    time.sleep(0.2)
print(f"demoted {time.monotonic() - demoted[0]:.1f} s earlier" if demoted else "two primaries", flush=True)
os._exit(0)
