"""The jobs of an RQ worker and, when run as a program, their producer. See queues_test.go."""
import os
import random
import runpy
import subprocess
import sys
import time
from datetime import timedelta
from pathlib import Path

from redis import Redis
from rq import Queue, Retry


def job(name):
    failed = Path(os.environ["DONE"], name + ".failed")
    if name.startswith("retry") and not failed.exists():
        failed.touch()
        raise RuntimeError("the first attempt fails")
    if name.startswith("busy"):
        while Path(os.environ["DONE"], "hold").exists():
            time.sleep(0.02)
        time.sleep(random.uniform(0.01, 0.03))
    with Path(os.environ["DONE"], name).open("a") as runs:
        runs.write(f"{time.time()}\n")
    return name


if __name__ == "__main__":
    url = os.environ["NODE"] + "/4" + os.environ.get("NODE_QUERY", "")
    connection = runpy.run_path(os.environ["SETTINGS"])["connection"] if "SETTINGS" in os.environ else Redis.from_url(url)
    queue, jobs = Queue(connection=connection), {}
    for line in sys.stdin:
        name = line.strip()
        try:
            if name.startswith("later"):
                jobs[name] = queue.enqueue_in(timedelta(seconds=1), "rq_jobs.job", name)
            elif name.startswith("busy"):
                queue.enqueue("rq_jobs.job", name, job_id=name)
            else:
                jobs[name] = queue.enqueue("rq_jobs.job", name, retry=Retry(max=2, interval=1))
            print(name, flush=True)
        except Exception as e:
            print(f"failed: {e!r}", flush=True)

    deadline = time.monotonic() + 30
    for name, enqueued in jobs.items():
        while enqueued.return_value(refresh=True) != name:  # results are in a stream
            assert time.monotonic() < deadline, f"{name} has no result"
            time.sleep(0.05)
    assert "1 workers" in subprocess.check_output(["rq", "info", "--url", url], text=True)
