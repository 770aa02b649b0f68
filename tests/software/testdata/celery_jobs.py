"""The jobs of a Celery worker and, when run as a program, their producer. See queues_test.go."""
import gc
import os
import random
import runpy
import sys
import time
from pathlib import Path

from celery import Celery

# Kombu 5.2 may stop asking for jobs when the collector frees an old connection after a reconnection,
# also beside Redis: https://github.com/celery/kombu/pull/2007
gc.disable()

if "SETTINGS" in os.environ:
    app = runpy.run_path(os.environ["SETTINGS"])["app"]
else:
    node, query = os.environ["NODE"], os.environ.get("NODE_QUERY", "")
    app = Celery("celery_jobs", broker=f"{node}/2{query}", backend=f"{node}/3{query}")


@app.task(bind=True, name="job")
def job(self, name):
    if name.startswith("retry") and self.request.retries == 0:
        raise self.retry(countdown=1)
    if name.startswith("busy"):
        while Path(os.environ["DONE"], "hold").exists():
            time.sleep(0.02)
        time.sleep(random.uniform(0.01, 0.03))
    with Path(os.environ["DONE"], name).open("a") as runs:
        runs.write(f"{time.time()}\n")
    return name


def restore():
    """Does now what Celery does after its visibility timeout of an hour.

    A worker that loses its connection may leave its prefetched jobs in "unacked", also beside Redis.
    """
    channel = app.connection().default_channel
    for tag in channel.client.hkeys(channel.unacked_key):
        channel.qos.restore_by_tag(tag)


if __name__ == "__main__" and sys.argv[1:] == ["restore"]:
    restore()
elif __name__ == "__main__":
    results = {}
    for line in sys.stdin:
        name = line.strip()
        try:
            if name.startswith("busy"):
                job.apply_async([name], ignore_result=True)
            else:
                results[name] = job.apply_async([name], countdown=1 if name.startswith("later") else None)
            print(name, flush=True)
        except Exception as e:
            print(f"failed: {e!r}", flush=True)

    for name, result in results.items():
        # Once Celery has rebuilt its subscriptions, get() idles for a second even if the result is there.
        assert (result.result if result.ready() else result.get(timeout=30)) == name
    assert app.control.ping(timeout=30, limit=1), "the worker does not answer"
