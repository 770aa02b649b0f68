"""Arguments: the HTTP address of a follower, and the process id of the leader."""
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import consul

host, port = sys.argv[1].split(":")
c = consul.Consul(host=host, port=int(port), token="default:any")
watcher = consul.Consul(host=host, port=int(port))

assert c.status.leader() in c.status.peers()
assert c.kv.put("app/mode", b"\x00fast", cas=0, flags=7)
assert not c.kv.put("app/mode", "slow", cas=0)
assert c.kv.put("app//db", "postgres")
assert c.kv.get("app/db")[1]["Value"] == c.kv.get("app//db")[1]["Value"] == b"postgres"
assert c.kv.delete("app//db")
index, entry = c.kv.get("app/mode")
assert (entry["Value"], entry["Flags"]) == (b"\x00fast", 7), entry
session = c.session.create(name="job", ttl=30, behavior="delete", lock_delay=0)
assert c.kv.put("app/locks/job", "me", acquire=session)
assert c.kv.get("app/", keys=True, separator="/")[1] == ["app/locks/", "app/mode"]


def next_value():
    while True:
        now, entry = watcher.kv.get("app/mode", index=index, wait="10s")
        if now != index:
            return entry["Value"]


with ThreadPoolExecutor() as pool:
    changed = pool.submit(next_value)
    os.kill(int(sys.argv[2]), signal.SIGKILL)
    try:
        assert c.kv.put("app/mode", "slow", cas=entry["ModifyIndex"])
    except BaseException:
        sys.excepthook(*sys.exc_info())
        os._exit(1)  # the watcher would wait for ever
    assert changed.result() == b"slow"

assert c.session.renew(session)["Name"] == "job"
assert c.kv.get("app/locks/job")[1]["Session"] == session
assert c.session.destroy(session)
assert c.session.info(session)[1] is None
assert [e["Key"] for e in c.kv.get("app/", recurse=True)[1]] == ["app/mode"]
assert c.kv.delete("app/", recurse=True)
assert c.kv.get("app/mode")[1] is None
print(consul.__version__)
