"""What the jobs of Celery and RQ do. See queues_test.go."""
import os
import random
import time
from pathlib import Path


def note_wrong(name: str, reason: str) -> None:
    with (Path(os.environ["DONE"]) / "wrong").open("a") as wrong:
        wrong.write(f"{name} {reason!r}\n")


def part(letter: str) -> str:
    """A step of a chain, or a part of a chord. Its result differs from run to run."""
    return f"{letter}:{time.time()}"


def perform(name: str) -> str:
    done = Path(os.environ["DONE"])
    pid = done / f"{name}.pid"
    if name.startswith("stuck") and not pid.exists():
        time.sleep(2)
        pid.write_text(str(os.getpid()))
        while pid.exists():
            time.sleep(0.1)
    if name.startswith("busy"):
        while (done / "hold").exists():
            time.sleep(0.02)
        time.sleep(random.uniform(0.01, 0.03))
    with (done / name).open("a") as runs:
        runs.write(f"{time.time()}\n")
    return name
