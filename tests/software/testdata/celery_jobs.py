"""The jobs of a Celery worker and, when run as a program, their producer. See queues_test.go."""
import gc
import itertools
import os
import queue
import runpy
import sys
import threading
import uuid
from pathlib import Path
from unittest import mock

import celery
import redis
from celery import Celery, chain, chord, group, signals
from celery.backends.base import SyncBackendMixin
from celery.backends.redis import RedisBackend
from kombu.transport import virtual

import work

if celery.VERSION < (5, 4):
    # Kombu 5.2 may stop asking for jobs when the collector frees an old connection after a reconnection,
    # also beside Redis: https://github.com/celery/kombu/pull/2007
    gc.disable()


class Polling(SyncBackendMixin, RedisBackend):
    def on_task_call(self, producer, task_id):
        pass


if "SETTINGS" in os.environ:
    # The settings name a class of their own module, so that module must stay importable.
    settings = sys.modules["settings"] = type(sys)("settings")
    vars(settings).update(runpy.run_path(os.environ["SETTINGS"], run_name="settings"))
    app = settings.app
else:
    node, query = os.environ["NODE"], os.environ.get("NODE_QUERY", "")
    kind = f"{__name__}:Polling+" if "POLLS" in os.environ else ""
    app = Celery("celery_jobs", broker=f"{node}/2{query}", backend=f"{kind}{node}/3{query}")

app.conf.beat_schedule = {"beat": {"task": "job", "args": ["beat"], "schedule": 2, "options": {"ignore_result": True}}}
app.conf.beat_schedule_filename = os.environ["DONE"] + ".beat"


@app.task(bind=True, name="job")
def job(self, name):
    if "retry" in name and self.request.retries == 0:
        raise self.retry(countdown=1)
    return work.perform(name)


part = app.task(name="part")(work.part)


@app.task(bind=True, name="finish")
def finish(self, parts, name):
    """The last step of a chain, or the callback of a chord."""
    if "chord" in name:
        if [result[0] for result in parts] != list("abc"):
            work.note_wrong(name, f"was called back with {parts}")
        sent = Path(os.environ["DONE"], name + ".sent")
        with sent.open("a") as copies:
            copies.write(self.request.sent + "\n")
        if len(set(sent.read_text().split())) > 1:
            work.note_wrong(name, "was called back twice")
    return work.perform(name)


@signals.before_task_publish.connect
def stamp(headers, **_):
    """Tells a task that was sent twice from one that was delivered twice."""
    headers["sent"] = uuid.uuid4().hex


@signals.task_failure.connect
def note_failure(task_id, exception, **_):
    if not task_id.startswith("stuck"):
        work.note_wrong(task_id.partition(".")[0], f"has failed: {exception!r}")


def enqueue(name):
    """The id of the task that performs the job is its name."""
    parts = [part.s(letter).set(task_id=f"{name}.{letter}") for letter in "abc"]
    last = finish.s(name).set(task_id=name)
    if "chain" in name:
        return chain(parts[0], last).delay()
    if "chord" in name:
        return chord(parts)(last)
    if "group" in name:
        return group(parts[0], job.s(name).set(task_id=name)).delay()
    return job.apply_async([name], task_id=name, countdown=1 if "later" in name else None)


def await_results(results, ending):
    """Calls get() for each result in turn, until it has them all."""
    while not ending.is_set():
        try:
            result = results.get(timeout=0.5)
        except queue.Empty:
            continue
        try:
            result.get(timeout=1, propagate=False)
        except Exception:
            results.put(result)


def restore():
    """Does now what Celery does after its visibility timeout of an hour.

    A worker that loses its connection may leave its prefetched jobs in "unacked", also beside Redis.
    """
    channel = app.connection().default_channel
    for tag in channel.client.hkeys(channel.unacked_key):
        channel.qos.restore_by_tag(tag)


def interrupted():
    """Sends a task whose connection breaks while Kombu declares the queue. A kill seldom meets that moment."""
    with mock.patch("kombu.Queue.declare", side_effect=[redis.ConnectionError(), None, None]):
        part.apply_async(["a"], queue="celery-unserved")
    assert app.connection().default_channel.client.llen("celery-unserved") == 1


def unanswered():
    """Sends a task whose process has not connected yet, and meets a frozen node first."""
    connect, failures = virtual.Transport.establish_connection, [redis.TimeoutError()]

    def connect_after_a_timeout(transport):
        if failures:
            raise failures.pop()
        return connect(transport)

    clock = itertools.count(step=app.conf.broker_transport_options["socket_timeout"])
    with mock.patch.object(virtual.Transport, "establish_connection", connect_after_a_timeout), \
            mock.patch("kombu.utils.functional.time", side_effect=clock):
        part.apply_async(["a"], queue="celery-unanswered")
    assert not failures
    assert app.connection().default_channel.client.llen("celery-unanswered") == 1


def check():
    for name in sys.stdin.read().split():
        meta = app.backend.get_task_meta(name)
        if (meta["status"], meta["result"]) != ("SUCCESS", name):
            work.note_wrong(name, f"is stored as {meta['status']}: {meta['result']!r}")


def produce():
    results, awaited, ending = {}, queue.Queue(), threading.Event()
    waiter = threading.Thread(target=await_results, args=(awaited, ending), daemon=True)
    waiter.start()
    for line in sys.stdin:
        name = line.strip()
        if name == "last":
            ending.set()
            waiter.join()
        try:
            result = enqueue(name)
            if not name.startswith("busy"):
                results[name] = result
            elif not app.backend.is_async:  # a subscription must stay in its thread
                awaited.put(result)
            print(name, flush=True)
        except Exception as e:
            print(f"failed: {e!r}", flush=True)

    for name, result in results.items():
        # Once Celery has rebuilt its subscriptions, get() idles for a second even if the result is there.
        got = result.result if "group" not in name and result.ready() else result.get(timeout=30)
        assert name in (got, got[-1]), f"{name} has the result {got!r}"
    assert app.control.ping(timeout=30, limit=1), "the worker does not answer"


if __name__ == "__main__":
    actions = {"restore": restore, "interrupted": interrupted, "unanswered": unanswered, "check": check, "": produce}
    actions["".join(sys.argv[1:])]()
