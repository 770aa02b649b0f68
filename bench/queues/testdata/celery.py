"""Celery behind HAProxy. See route.go."""
from os import environ

from celery import Celery

url: str = f"{environ['NODE']}/2{environ['NODE_QUERY']}"
app: Celery = Celery("jobs", broker=url, backend=url)
app.conf.update(broker_transport_options={"socket_timeout": 4}, redis_socket_timeout=4, task_acks_late=True)
