"""Does with redis-py's lock what application.go does with redsync, with the same times and events."""
import json
import os
import random
import time
from threading import Event, Thread

from redis.exceptions import LockError, RedisError
from redis.lock import Lock
from redis.sentinel import Sentinel

SETTINGS = json.loads(os.environ["BENCH_LOCKS_APPLICATION"])
TTL = 10
BUSY_HOLD = 1
RETRY_PAUSE = 0.1


def say(name: str, what: str) -> None:
    os.write(1, f"{time.time_ns()} {name} {what}\n".encode())


def keep(lock: Lock) -> None:
    """Renews a lock, and returns when it is lost or its time is over, even if a renewal hangs."""
    deadline = time.monotonic() + 0.99 * TTL
    ended = Event()

    def renew() -> None:
        nonlocal deadline
        pause = TTL / 3
        while not ended.wait(pause):
            sent = time.monotonic()
            try:
                lock.reacquire()
                deadline = sent + 0.99 * TTL
                pause = TTL / 3
            except LockError:
                ended.set()
            except (RedisError, OSError):
                pause = RETRY_PAUSE

    Thread(target=renew).start()
    while time.monotonic() < deadline and not ended.is_set():
        ended.wait(deadline - time.monotonic())
    ended.set()


def contend(name: str) -> None:
    options = {"username": SETTINGS["User"], "password": SETTINGS["Password"], "socket_timeout": 2,
               "ssl": True, "ssl_ca_certs": SETTINGS["CA"]}
    nodes = [addr.split(":") for addr in SETTINGS["Sentinels"]]
    db = Sentinel(nodes, sentinel_kwargs=options).master_for("mymaster", **options)
    time.sleep(random.uniform(0, TTL / 3))
    say(name, "began")
    while True:
        lock = db.lock(name, timeout=TTL, thread_local=False)
        try:
            lock.acquire()
            say(name, "got")
            if "busy" in name:
                time.sleep(BUSY_HOLD)
                say(name, "finished")
            else:
                keep(lock)
                say(name, "lost")
            lock.release()
        except (RedisError, OSError) as error:
            say(name, repr(error))
        time.sleep(RETRY_PAUSE)


def main() -> None:
    """Ends the process if any contender fails, so that the drill notices."""
    threads = [Thread(target=contend, args=(name,), daemon=True) for name in SETTINGS["Locks"]["redis-py"]]
    for thread in threads:
        thread.start()
    while all(thread.is_alive() for thread in threads):
        time.sleep(1)


main()
