"""A Read with MaxAge 0 after a write returns the new value, and costs the device nothing otherwise."""

import asyncio

import pytest

from drivers.opcua import structures
from gateway.core import quality as q
from gateway.core.command import Command, Outcome
from tests.drivers.opcua.served import NOW, S, ServedSite, point
from tests.virtual_time import now_ns, run

SP = "press-1/sp"


class Plant(ServedSite):
    """A site in virtual time whose device answers each scan after 100 ms, with the next of `answers`."""

    def __init__(self, folder):
        super().__init__(folder)
        self.answers, self.scans = [], []
        self.server.read_devices_with(self)
        self.put(SP, 1.0)

    def read_now(self, device):
        self.scans.append(device)
        if self.answers:
            asyncio.get_running_loop().call_later(0.1, self.put, SP, self.answers.pop(0))
        return ""

    def written(self, value, outcome=Outcome.SENT):
        command = Command(
            id="1", device="press-1", tag="sp", value=value, issuer="test", received_ns=NOW,
            deadline_monotonic_ns=0,
        )  # fmt: skip
        self.server.on_command_result(command, command.result(outcome))

    def finish(self):
        async def main():
            started_ns, clock_ns = now_ns(), self.clock.now_ns
            work = asyncio.gather(*self._tasks)
            self._tasks = []
            while not work.done():
                await asyncio.sleep(0.005)
                self.clock.now_ns = clock_ns + now_ns() - started_ns
            await work

        run(main())

    def value(self, name=SP, **more):
        return self.read(point(name), **more)[0].value.value

    @property
    def elapsed_s(self):
        return (self.clock.now_ns - NOW) / S


@pytest.fixture
def plant(tmp_path):
    return Plant(tmp_path)


@pytest.mark.parametrize("outcome", [Outcome.SENT, Outcome.UNKNOWN])
@pytest.mark.parametrize(
    ("answers", "shown"),
    [
        pytest.param([10.0], 10.0, id="the device has the value"),
        pytest.param([1.0, 10.0], 10.0, id="a scan started before the write"),
        pytest.param([8.0, 8.0], 8.0, id="the device limits the value"),
    ],
)
def test_the_device_is_read_again(plant, outcome, answers, shown):
    plant.answers = list(answers)
    plant.written(10.0, outcome)
    assert [plant.value(), plant.value()] == [shown, shown]
    assert plant.scans == ["press-1"] * len(answers)
    assert plant.elapsed_s < 0.3


def test_other_reads_are_answered_from_the_cache(plant):
    plant.put("press-1/temp", 20.0)
    assert plant.value() == 1.0
    plant.written(10.0, Outcome.REJECTED)
    assert plant.value() == 1.0
    plant.written(10.0)
    assert (plant.value("press-1/temp"), plant.value(max_age=500.0)) == (20.0, 1.0)
    plant.put(SP, 10.0)
    assert plant.value() == 10.0
    plant.written(20.0)
    plant.put(SP, None, q.BAD | q.COMM_LOST)
    assert plant.read(point(SP))[0].value is None
    assert (plant.scans, plant.elapsed_s) == ([], 0)


@pytest.mark.parametrize(("timeout_hint", "wait_s"), [(0, 2), (60_000, 2), (1000, 0.5)])
def test_unresponsive_device_delays_one_read_for_bounded_time(plant, timeout_hint, wait_s):
    plant.written(10.0)
    header = structures.RequestHeader(timeout_hint=timeout_hint)
    for _ in range(2):
        [value] = plant.read(point(SP), request_header=header)
        assert (value.value.value, value.server_time_ns) == (1.0, NOW)
    assert plant.elapsed_s == pytest.approx(wait_s, abs=0.05)
    assert plant.scans == ["press-1"]
