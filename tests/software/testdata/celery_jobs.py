"""The jobs of a Celery worker and, when run as a program, their producer. See queues_test.go."""
import gc
import os
import runpy
import sys

from celery import Celery

from work import perform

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
    if "retry" in name and self.request.retries == 0:
        raise self.retry(countdown=1)
    return perform(name)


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
        countdown = 1 if "later" in name else None
        try:
            if name.startswith("busy"):
                job.apply_async([name], countdown=countdown, ignore_result=True)
            else:
                results[name] = job.apply_async([name], countdown=countdown)
            print(name, flush=True)
        except Exception as e:
            print(f"failed: {e!r}", flush=True)

    for name, result in results.items():
        # Once Celery has rebuilt its subscriptions, get() idles for a second even if the result is there.
        assert (result.result if result.ready() else result.get(timeout=30)) == name
    assert app.control.ping(timeout=30, limit=1), "the worker does not answer"
