"""Test timeouts scale with the speed of the machine."""

from __future__ import annotations

import pytest

from tests.support import timeouts as module
from tests.support.timeouts import Deadline, scaled_timeout, slowness


class Machine:
    """A fake clock that advances by `piece_s` for each calibration run."""

    def __init__(self) -> None:
        self.now = 0.0
        self.piece_s = module._CALIBRATION_S

    def monotonic(self) -> float:
        return self.now

    def work(self, _additions: int) -> range:
        self.now += self.piece_s
        return range(0)


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> Machine:
    fake = Machine()
    monkeypatch.setattr(module, "time", fake)
    monkeypatch.setattr(module, "range", fake.work, raising=False)
    monkeypatch.setattr(module, "_measured", [1.0, float("-inf")])
    monkeypatch.setattr(module, "_WORKERS_PER_CORE", 0)
    return fake


def test_timeout_scales_with_slowness(machine: Machine) -> None:
    assert scaled_timeout(10) == pytest.approx(30)
    machine.now += 60
    machine.piece_s *= 6
    assert slowness() == pytest.approx(6)
    assert scaled_timeout(10) == pytest.approx(180)


def test_fast_machine_does_not_shorten_timeouts(machine: Machine) -> None:
    machine.piece_s /= 10
    assert slowness() == 1


def test_a_quiet_moment_does_not_hide_other_workers(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "_WORKERS_PER_CORE", 3)
    assert slowness() == 3


def test_deadline_is_extended_when_the_machine_slows_down(machine: Machine) -> None:
    limit = Deadline(10)
    machine.now += 29
    assert not limit.has_expired()
    machine.now += 2
    machine.piece_s *= 6  # the load has increased
    assert not limit.has_expired()
    machine.now += 160
    assert limit.has_expired()


@pytest.mark.parametrize("factor", [1, 12])
def test_measuring_takes_under_one_percent_of_the_time(machine: Machine, factor: int) -> None:
    machine.piece_s *= factor
    for _ in range(1000):
        machine.now += 1
        slowness()
    assert machine.now < 1010
