"""The jobs of an RQ worker and, when run as a program, their producer. See queues_test.go."""
import os
import runpy
import subprocess
import sys
import time
from datetime import timedelta
from pathlib import Path

from redis import Redis
from rq import Queue, Retry

from work import perform


def job(name):
    failed = Path(os.environ["DONE"], name + ".failed")
    if "retry" in name and not failed.exists():
        failed.touch()
        raise RuntimeError("the first attempt fails")
    return perform(name)


if __name__ == "__main__" and sys.argv[1:] == ["recover"]:
    recover = runpy.run_path(os.environ["SETTINGS"])["recover"]
    while True:
        recover()
        time.sleep(1)
elif __name__ == "__main__":
    url = os.environ["NODE"] + "/4" + os.environ.get("NODE_QUERY", "")
    settings = runpy.run_path(os.environ["SETTINGS"]) if "SETTINGS" in os.environ else {"connection": Redis.from_url(url)}
    queue, jobs = Queue(connection=settings["connection"]), {}
    for line in sys.stdin:
        name = line.strip()
        retry = Retry(max=2, interval=1) if "retry" in name or "plain" in name else settings.get("retry")
        try:
            if "later" in name:
                enqueued = queue.enqueue_in(timedelta(seconds=1), "rq_jobs.job", name, job_id=name, retry=retry)
            else:
                enqueued = queue.enqueue("rq_jobs.job", name, job_id=name, retry=retry)
            if not name.startswith("busy"):
                jobs[name] = enqueued
            print(name, flush=True)
        except Exception as e:
            print(f"failed: {e!r}", flush=True)

    deadline = time.monotonic() + 30
    for name, enqueued in jobs.items():
        while enqueued.return_value(refresh=True) != name:  # results are in a stream
            assert time.monotonic() < deadline, f"{name} has no result"
            time.sleep(0.05)
    assert "1 workers" in subprocess.check_output(["rq", "info", "--url", url], text=True)
