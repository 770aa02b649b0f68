"""The Celery tasks of a small shop, in databases 2 and 3, and its RQ jobs, in database 4.

Run as a program, it enqueues a backlog.
"""
import os
import time

from celery import Celery
from redis import Redis
from rq import Queue

app = Celery("reports", broker=os.environ["NODE"] + "/2", backend=os.environ["NODE"] + "/3")
app.conf.task_acks_late = True


@app.task(name="search.reindex")
def reindex(product):
    time.sleep(0.4)
    return {"product": product, "terms": 12}


@app.task(name="reports.monthly")
def monthly(shop, month):
    return shop


if __name__ == "__main__":
    for i in range(int(os.environ.get("TASKS", "30"))):
        reindex.delay(4100 + i)
    for i in range(14):
        monthly.apply_async([f"shop-{i}"], {"month": "2031-05"}, queue="reports")
    exports = Queue("exports", connection=Redis.from_url(os.environ["NODE"] + "/4"))
    for i in range(3):
        exports.enqueue("shop.export", f"orders-{i}.csv")
