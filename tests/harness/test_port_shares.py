"""A port that a test has released is not given to the next tests, in any worker."""

from __future__ import annotations

from itertools import islice
from types import SimpleNamespace

from gateway.features.demo import ports
from tests.harness.port_shares import port_sequence


def test_workers_have_no_port_in_common():
    used = [port for worker in range(6) for port in islice(port_sequence(worker, 6), 3000)]
    assert len(set(used)) == len(used)


def test_released_ports_are_not_reused(monkeypatch):
    monkeypatch.setattr(ports, "atexit", SimpleNamespace(register=lambda release: release()))
    assert len({ports.free_port() for _ in range(500)}) == 500
