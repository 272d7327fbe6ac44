"""Polling by request: parts, named reads, lost links, modes and the load of a line."""

import asyncio
import random
from itertools import pairwise

import pytest

from gateway.core import quality as q
from gateway.core.batch import ScanPart
from gateway.core.errors import AccessRejectedError, LinkError
from gateway.core.point import Layout, Point, ValueType
from gateway.core.values.limit import Limit
from gateway.kit.connection import LocalLink
from gateway.kit.device_health import DeviceHealth, SharedLinkState
from gateway.kit.line_queue import LineQueue
from gateway.kit.polling import Polling, Reading
from tests.aio.memory import LoopClock
from tests.kit.recording_sink import RecordingSink
from tests.support.seeds import seeds
from tests.support.virtual_time import now_ns, run

S, WIDTH, LOST = 10**9, 6, "bad/comm-lost"


class Rig:
    """Devices on one line. Tags are requested singly, backwards. A value is the time of its response."""

    def __init__(self, *, devices="a", period_s=600, takes_s=0.1, at_once=1, limits=None, fast_s=0, **health):
        self.error = LinkError("no response")
        self.sink, self.line = RecordingSink(), LineQueue("bus 1", LoopClock(), at_once=at_once)
        self.takes_s, self.silent, self.requests = takes_s, set(), []
        layouts = [
            Layout(
                device=d,
                scan="s",
                points=[Point(device=d, tag=str(n), type=ValueType.INT) for n in range(WIDTH)],
            )
            for d in devices
        ]
        periods = dict.fromkeys(layouts, period_s * S)
        if fast_s:  # a second scan class of device a
            points = [Point(device="a", tag=tag, type=ValueType.INT) for tag in ("00", "01")]
            periods[Layout(device="a", scan="fast", points=points)] = fast_s * S
        self.polling = Polling.of_requests(
            periods, self.scan, sink=self.sink, clock=LoopClock(),
            devices={name: DeviceHealth(name, **health) for name in devices},
            lines=lambda: dict.fromkeys(devices, self.line), limits=limits and dict.fromkeys(layouts, limits),
        )  # fmt: skip

    async def scan(self, layout, columns, take):
        for column in reversed(columns or range(len(layout))):
            async with self.line:
                self.requests.append(column)
                await asyncio.sleep(self.takes_s)
            if self.silent & {column, layout.device}:
                raise self.error
            take(Reading(columns=(column,), values=(now_ns(),), source_time_ns=column))

    def parts(self):
        return [(batch.part, batch.columns) for batch in self.sink.batches]

    def qualities(self, device="a"):
        return [self.sink.points[f"{device}/{n}"][1] for n in range(WIDTH)]

    def report(self):
        return self.polling.report(LocalLink("here"))


def simulate(scenario, **options):
    async def main():
        rig = Rig(**options)
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(rig.polling.run())
            await scenario(rig)
            task.cancel()

    run(main())


def test_a_short_scan_is_one_batch_with_the_time_of_its_first_response():
    async def scenario(rig):
        await asyncio.sleep(5)
        (batch,) = rig.sink.batches
        assert (batch.part, batch.columns, batch.quality) == (None, None, q.GOOD)
        assert batch.monotonic_ns == batch.values[-1] == min(batch.values)
        assert LoopClock().wall_ns() - batch.received_ns == now_ns() - batch.monotonic_ns

    simulate(scenario, takes_s=0.3)


def test_a_part_does_not_wait_for_the_next_response():
    async def scenario(rig):
        await asyncio.sleep(3.7)
        assert rig.parts() == [(ScanPart.MORE, (4, 5))]
        await asyncio.sleep(10)
        assert rig.parts()[1:] == [(ScanPart.MORE, (2, 3)), (ScanPart.LAST, (0, 1))]
        assert rig.qualities() == ["good"] * 3 + ["bad/out-of-range"] + ["good"] * 2

    simulate(scenario, takes_s=1.5, limits={3: Limit(0, 1, q.BAD, q.BAD | q.OUT_OF_RANGE)})


@pytest.mark.parametrize("takes_s", [0.1, 1.5])
def test_a_failure_keeps_the_values_that_were_read(takes_s):
    async def scenario(rig):
        rig.silent = {2}
        await asyncio.sleep(20)
        assert rig.qualities() == [LOST] * 3 + ["good"] * 3
        assert rig.parts()[-1][0] is not ScanPart.MORE
        assert [(d.state, d.reason) for d in rig.report().devices] == [("degraded", "no response")]

    simulate(scenario, takes_s=takes_s)


def test_named_reads_overtake_a_scan_and_do_not_accumulate():
    async def scenario(rig):
        await asyncio.sleep(0.45)
        for _ in range(50):
            rig.polling.read_tags("a", ["5", "unknown"])
        await asyncio.sleep(5)
        assert rig.requests == [5, 4, 5, 3, 2, 1, 0]
        assert rig.parts() == [(ScanPart.NAMED, (5,)), (None, None)]
        named, scan = rig.sink.batches
        assert scan.values[5] == named.values[0]
        assert scan.received_ns > named.received_ns

    simulate(scenario, takes_s=0.3)


def test_an_earlier_response_does_not_undo_a_failed_named_read():
    async def scenario(rig):
        await asyncio.sleep(0.45)
        rig.silent = {5}
        rig.polling.read_tags("a", ["5"])
        await asyncio.sleep(5)
        assert rig.qualities() == ["good"] * 5 + [LOST]

    simulate(scenario, takes_s=0.3)


def test_one_silent_device_is_not_a_lost_link():
    async def scenario(rig):
        rig.silent = {"b"}
        await asyncio.sleep(60)
        assert (rig.qualities("a"), rig.qualities("b")) == (["good"] * WIDTH, [LOST] * WIDTH)
        assert not rig.report().warning

    simulate(scenario, devices="ab", period_s=1)


def test_a_lost_link_ends_scans_in_progress_and_any_response_restores_all_devices():
    async def scenario(rig):
        await asyncio.sleep(0.5)
        rig.polling.link_lost("cable")
        for _ in range(2):
            assert {*rig.qualities("a"), *rig.qualities("b")} == {LOST}
            await asyncio.sleep(2)
        assert {device.reason for device in rig.report().devices} == {"cable"}
        rig.polling.read_tags("a", ["0"])
        await asyncio.sleep(5)
        assert {*rig.qualities("a"), *rig.qualities("b")} == {"good"}

    simulate(scenario, devices="ab")


def test_a_change_of_mode_during_a_scan_reaches_all_values_of_that_device():
    async def scenario(rig):
        await asyncio.sleep(0.5)
        for reason, quality in (("in STOP", "uncertain/stale"), ("", "good")):
            rig.polling.set_mode("a", reason)
            await asyncio.sleep(5)
            assert (set(rig.qualities("a")), set(rig.qualities("b"))) == ({quality}, {"good"})
            assert [device.reason for device in rig.report().devices] == [reason, ""]

    simulate(scenario, devices="ab")


def test_an_overload_is_reported_until_it_ends():
    async def scenario(rig):
        await asyncio.sleep(60)
        assert rig.report().warning.startswith(
            "bus 1 is overloaded: tags with a period of 1s are read every 3s;"
        )
        assert {(device.state, device.failures) for device in rig.report().devices} == {("ok", 0)}
        rig.takes_s = 0.01
        for _ in range(20):
            await asyncio.sleep(5)
            report = rig.report()
        assert (report.warning, report.counters) == ("", {"load of bus 1 in percent": 24})

    simulate(scenario, devices="abcd", period_s=1)


def test_a_slow_device_on_a_free_line_is_no_overload():
    async def scenario(rig):
        await asyncio.sleep(60)
        assert not rig.report().warning

    simulate(scenario, period_s=1, takes_s=1, at_once=2)


@pytest.mark.slow
@seeds(6, of=20)
def test_values_keep_their_order_and_time_whatever_happens(seed):
    rng = random.Random(seed)

    async def scenario(rig):
        polling = rig.polling
        actions = [
            *[lambda: polling.read_tags(rng.choice("ab"), rng.sample("012345", rng.randint(1, 3)))] * 6,
            lambda: setattr(rig, "takes_s", rng.choice([0.01, 0.1, 0.3, 1.1])),
            lambda: setattr(rig, "silent", {rng.choice([1, 4, 5, "a", None, None])}),
            lambda: setattr(rig.sink, "blocked", rng.random() < 0.2),
            lambda: polling.set_mode("", rng.choice(["", "halted"])),
            lambda: polling.link_lost("cable"),
            polling.link_up,
            polling.read_now,
        ]
        for _ in range(300):
            await asyncio.sleep(rng.expovariate(3))
            rng.choice(actions)()
        rig.silent, rig.sink.blocked, rig.takes_s = set(), False, 0.01
        polling.set_mode("", "")
        await asyncio.sleep(60)
        assert {*rig.qualities("a"), *rig.qualities("b")} == {"good"}
        latest = {}
        for batch in rig.sink.batches:
            assert batch.monotonic_ns >= latest.get(batch.layout, 0)
            latest[batch.layout] = batch.monotonic_ns
            for point, value, _, source in batch.rows():
                if value is None and batch.columns == (int(point.tag),):  # the batch has the failure's time
                    latest[point.name] = batch.monotonic_ns
                elif value is not None:
                    assert source == int(point.tag)
                    assert abs(value - batch.monotonic_ns) <= 2 * S
                    assert value >= latest.get(point.name, 0), "an older response follows a newer result"
                    latest[point.name] = value

    simulate(scenario, devices="ab", period_s=3, at_once=1 + seed % 3, fast_s=seed % 2)


def test_a_long_scan_does_not_stop_a_faster_class_of_its_device():
    async def scenario(rig):
        await asyncio.sleep(100)
        times = [batch.monotonic_ns for batch in rig.sink.batches if batch.layout.scan == "fast"]
        assert len(times) == 20
        assert max(after - before for before, after in pairwise(times)) <= 7 * S

    simulate(scenario, period_s=19, takes_s=0.9, fast_s=5)


def test_classes_of_one_device_that_overload_the_line_together_are_reported():
    async def scenario(rig):
        await asyncio.sleep(60)
        assert "bus 1 is overloaded" in rig.report().warning

    simulate(scenario, period_s=1, takes_s=0.16, fast_s=1)


@pytest.mark.parametrize(
    ("error", "has_battery", "attempts"),
    [(LinkError, False, 12), (LinkError, True, 1), (AccessRejectedError, False, 1)],
)
def test_a_silent_device_is_retried_before_its_next_scan(error, has_battery, attempts):
    async def scenario(rig):
        rig.silent, rig.error = {"a"}, error("no")
        await asyncio.sleep(60)
        assert len(rig.requests) == attempts

    simulate(scenario, has_battery=has_battery)


def test_silent_devices_take_turns_on_a_shared_line():
    async def scenario(rig):
        rig.silent = set("bcdef")
        await asyncio.sleep(60)
        rig.silent = set("bcde")
        await asyncio.sleep(12)
        assert set(rig.qualities("f")) == {"good"}
        rig.silent = set()
        await asyncio.sleep(8)
        assert {quality for device in "abcdef" for quality in rig.qualities(device)} == {"good"}

    simulate(scenario, devices="abcdef", line=SharedLinkState(), silence_ns=S)
