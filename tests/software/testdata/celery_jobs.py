"""The jobs of a Celery worker and, when run as a program, their producer. See queues_test.go."""
import os
import sys
from pathlib import Path

from celery import Celery

app = Celery("celery_jobs", broker=os.environ["NODE"] + "/2", backend=os.environ["NODE"] + "/3")
app.conf.task_acks_late = True


@app.task(bind=True, name="job")
def job(self, name):
    if name.startswith("retry") and self.request.retries == 0:
        raise self.retry(countdown=1)
    Path(os.environ["DONE"], name).touch()
    return name


if __name__ == "__main__":
    results = {}
    for line in sys.stdin:
        name = line.strip()
        try:
            results[name] = job.apply_async([name], countdown=1 if name.startswith("later") else None)
            print(name, flush=True)
        except Exception as e:
            print(f"failed: {e!r}", flush=True)

    for name, result in results.items():
        assert result.get(timeout=30) == name
    assert app.control.ping(timeout=30, limit=1), "the worker does not answer"
