"""Garbage collection skips long-lived objects, but eventually frees those that a reload has replaced."""

from __future__ import annotations

import json
import subprocess
import sys

from gateway.aio.host.heap import YOUNG_MAX

SCRIPT = """
import gc, json, weakref
from gateway.aio.host.heap import LongLived
settle = LongLived().freeze

class Node:
    def __init__(self):
        self.itself = self  # so that only a search for cycles finds it

def dropped(node):
    seen = weakref.ref(node)
    del node
    return seen

found = {}
loaded = [Node(), Node()]
settle()
found["walked through"] = any(one is loaded[0] for one in gc.get_objects())
found["young"] = gc.get_threshold()[0]
replaced, later = dropped(loaded.pop()), dropped(Node())
gc.collect()
found["later"], found["replaced"] = later() is not None, replaced() is not None
settle()
found["replaced, after a small reload"] = replaced() is not None
more = [Node() for _ in range(30_000 + gc.get_freeze_count() // 3)]
settle()
found["replaced, after a large one"] = replaced() is not None
found["walked through again"] = any(one is more[0] for one in gc.get_objects())
print(json.dumps(found))
"""


def test_long_lived_objects_stay_frozen_until_a_large_reload() -> None:
    """Runs in a subprocess, because freezing affects all objects of a process."""
    done = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == {
        "walked through": False,
        "young": YOUNG_MAX,
        "later": False,
        "replaced": True,
        "replaced, after a small reload": True,
        "replaced, after a large one": False,
        "walked through again": False,
    }


def test_small_reload_does_not_freeze_open_connections() -> None:
    steps = "settle(); open_now = [Node()]; settle(); closed = dropped(open_now.pop()); settle()"
    script = f"{SCRIPT.partition('found = ')[0]}{steps}\nassert closed() is None"
    subprocess.run([sys.executable, "-c", script], check=True)


THREAD_SCRIPT = """
import sys, threading
from concurrent.futures import ThreadPoolExecutor
from gateway.aio.host.heap import LongLived

turn, results = threading.Barrier(2), []

def items():
    yield 1
    turn.wait()
    turn.wait()

def switch_threads(*_event):
    if results:
        turn.wait()
        results[-1].exception()
    results.append(pool.submit(tuple, items()))
    turn.wait()

long_lived = LongLived()
long_lived.freeze()
with ThreadPoolExecutor(1) as pool:
    sys.setprofile(switch_threads)
    long_lived.freeze()
    sys.setprofile(None)
    turn.wait()
assert {result.result() for result in results} == {(1,)}
"""


def test_a_reload_does_not_disturb_a_thread_that_builds_a_tuple() -> None:
    """The other thread finishes one tuple, and begins the next, at each call and return of the reload."""
    subprocess.run([sys.executable, "-c", THREAD_SCRIPT], check=True)
