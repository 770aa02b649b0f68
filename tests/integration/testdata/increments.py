"""Counts through one node with plain redis-py, without retries, until standard input ends.

Each thread has a counter of its own, so it knows which reply each INCR must have. Any other reply
ends the program with an error.
"""
import sys
import threading

import redis

host, port = sys.argv[1].rsplit(":", 1)
stop = threading.Event()
problems = []


def count(key, batch):
    db, n = redis.Redis(host=host, port=int(port)), 0
    while not stop.is_set():
        pipe = db.pipeline(transaction=False)
        for _ in range(batch):
            pipe.incr(key)
        for reply in pipe.execute(raise_on_error=False):
            if reply != n + 1:
                problems.append(f"{key}: got {reply!r} after {n}")
                return
            n = reply
    if int(db.get(key)) != n:
        problems.append(f"{key} is {db.get(key)} after {n} increments")


threading.excepthook = lambda args: problems.append(repr(args.exc_value))
threads = [threading.Thread(target=count, args=(f"{sys.argv[2]}:{i}", 1 + i % 2 * 20)) for i in range(6)]
for thread in threads:
    thread.start()
sys.stdin.read()
stop.set()
for thread in threads:
    thread.join()
sys.exit("\n".join(problems) or 0)
