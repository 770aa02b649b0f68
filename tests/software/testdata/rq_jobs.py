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

import work


def job(name):
    failed = Path(os.environ["DONE"], name + ".failed")
    if "retry" in name and not failed.exists():
        failed.touch()
        raise RuntimeError("the first attempt fails")
    return work.perform(name)


def note_failure(job, connection, kind, error, traceback):
    work.note_wrong(job.id.partition("_")[0], f"has failed: {error!r}")


def enqueue(queue, name, retries):
    options = {"result_ttl": 3600, "retry": Retry(max=2, interval=1) if "retry" in name or "plain" in name else retries}
    if not options["retry"]:
        options["on_failure"] = note_failure
    if "later" in name:
        return queue.enqueue_in(timedelta(seconds=1), "rq_jobs.job", name, job_id=name, **options)
    letters = "a" if "chain" in name else "ab" if "chord" in name else ""
    parts = [queue.enqueue("work.part", letter, job_id=f"{name}_{letter}", **options) for letter in letters]
    return queue.enqueue("rq_jobs.job", name, job_id=name, depends_on=parts or None, **options)


def check(queue):
    """Also finds what would make RQ's next cleanup mark a job as failed."""
    redis = queue.connection
    traces = {
        "started": redis.zrange(queue.started_job_registry.key, 0, -1),
        "failed": redis.zrange(queue.failed_job_registry.key, 0, -1),
        "intermediate": redis.lrange(queue.key + ":intermediate", 0, -1),
    }
    names = sys.stdin.read().split()
    for place, members in traces.items():
        for member in members:
            if (name := member.decode().partition(":")[0].partition("_")[0]) in names:
                work.note_wrong(name, f"is still among the {place} jobs")
    for name in names:
        found = queue.fetch_job(name)
        outcome = found and (found.get_status(), found.return_value())
        if outcome != ("finished", name):
            work.note_wrong(name, f"is stored as {outcome}")


def produce(queue, retries, url):
    jobs = {}
    for line in sys.stdin:
        name = line.strip()
        try:
            enqueued = enqueue(queue, name, retries)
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


def main():
    url = os.environ["NODE"] + "/4" + os.environ.get("NODE_QUERY", "")
    settings = runpy.run_path(os.environ["SETTINGS"]) if "SETTINGS" in os.environ else {"connection": Redis.from_url(url)}
    queue = Queue(connection=settings["connection"])
    if sys.argv[1:] == ["check"]:
        check(queue)
    else:
        produce(queue, settings.get("retries"), url)


if __name__ == "__main__":
    import rq_jobs  # RQ refuses callbacks of the module __main__

    rq_jobs.main()
