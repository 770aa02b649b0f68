"""RQ behind HAProxy. See route.go."""
from os import environ

from redis import Redis
from rq import Worker

connection: Redis = Redis.from_url(f"{environ['NODE']}/4{environ['NODE_QUERY']}", socket_timeout=4, retry_on_timeout=True)
if __name__ == "__main__":  # this TTL ends each wait for a job after 2 s, before the timeout
    Worker(["default"], connection=connection, default_worker_ttl=17).work(with_scheduler=True)
