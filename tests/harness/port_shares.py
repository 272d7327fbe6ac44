"""Gives each worker its own share of the ports, which `free_port` then uses in turn.

A client may outlive its test and keep reconnecting. With random ports, it would reach a later test's server.
"""

from __future__ import annotations

import itertools
import os
import random
from collections.abc import Iterator
from types import SimpleNamespace

import msgspec

from gateway.features.demo import ports


def port_sequence(worker: int, workers: int) -> Iterator[int]:
    """Return a worker's ports as an endless cycle, without the ports that the demo binds unreserved."""
    share = list(set(ports._PORT_RANGE[worker::workers]) - set(msgspec.structs.astuple(ports.DemoPorts())))
    random.SystemRandom().shuffle(share)  # another run may be using this machine
    return itertools.cycle(share)


def pytest_sessionstart() -> None:
    """Replace the random choice of `free_port`."""
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    sequence = port_sequence(worker % workers, workers)  # a replacement worker has a higher number
    ports.random = SimpleNamespace(choice=lambda _range: next(sequence))
