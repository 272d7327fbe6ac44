"""Polling with a library: scan periods, slow and unresponsive devices, and a full disk."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable

import pytest

from gateway.core import quality as q
from gateway.core.driver import DeviceReport, LinkReport
from gateway.core.point import Layout, Point, ValueType
from gateway.kit.connection import LocalLink
from gateway.kit.device_health import DeviceHealth
from gateway.kit.polling import Polling, Reading
from tests.aio.memory import LoopClock
from tests.kit.recording_sink import RecordingSink
from tests.support.virtual_time import now_ns, run

S = 10**9


class Rig:
    """Two devices: `a` is read every second and every ten minutes, `b` every second."""

    def __init__(self) -> None:
        self.sink = RecordingSink()
        self.reads: Counter[str] = Counter()
        self.takes_s = {"a": 0.0, "b": 0.0}
        self.unresponsive: set[str] = set()
        self.error: type[BaseException] = TimeoutError
        names = (("a", "fast", S), ("a", "slow", 600 * S), ("b", "fast", S))
        periods = {
            Layout(device=device, scan=scan, points=[Point(device=device, tag=scan, type=ValueType.INT)]): ns
            for device, scan, ns in names
        }
        devices = {name: DeviceHealth(name) for name in "ab"}
        self.polling = Polling(periods, self.read, sink=self.sink, clock=LoopClock(), devices=devices)

    async def read(self, layout: Layout) -> Reading:
        self.reads[f"{layout.device}/{layout.scan}"] += 1
        await asyncio.sleep(self.takes_s[layout.device])
        if layout.device in self.unresponsive:
            raise self.error("no answer")
        if layout.scan == "slow":
            return Reading(values=(None,), quality=q.BAD | q.INVALID, reason="slow: found no number")
        return Reading(values=(7,))

    def report(self) -> LinkReport:
        return self.polling.report(LocalLink("here"))

    def device(self, name: str) -> DeviceReport:
        return next(device for device in self.report().devices if device.name == name)


def run_script(script: Callable[[Rig], Awaitable[None]]) -> None:
    async def main() -> None:
        rig = Rig()
        task = asyncio.get_running_loop().create_task(rig.polling.run())
        await script(rig)
        assert not task.done()
        task.cancel()
        await asyncio.wait([task])

    run(main())


def test_each_layout_has_its_period_and_its_reason() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1200.5)
        assert rig.reads == {"a/fast": 1201, "a/slow": 3, "b/fast": 1201}
        assert rig.sink.points["a/slow"] == (None, "bad/invalid")
        assert (rig.device("a").state, rig.device("a").reason) == ("degraded", "slow: found no number")
        assert (rig.device("b").state, rig.device("b").scans) == ("ok", 1201)
        assert rig.report().points_read == 2 * 1201 + 3

    run_script(script)


def test_slow_device_does_not_delay_others() -> None:
    async def script(rig: Rig) -> None:
        rig.takes_s["a"] = 4.5
        await asyncio.sleep(100.5)
        assert rig.reads["b/fast"] == 101
        assert rig.reads["a/fast"] < 25
        assert rig.device("a").overruns > 70
        assert rig.device("b").overruns == 0

    run_script(script)


def test_unresponsive_device_goes_bad_is_polled_less_often_and_recovers() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10.5)
        rig.unresponsive.add("a")
        await asyncio.sleep(1)
        assert rig.sink.points["a/fast"] == (None, "bad/comm-lost")
        assert rig.sink.points["a/slow"] == (None, "bad/invalid"), "one failure does not affect other tags"
        await asyncio.sleep(2)
        assert rig.sink.points["a/slow"] == (None, "bad/comm-lost")
        assert (rig.device("a").state, rig.device("a").reason) == ("demoted", "no answer")
        reads = rig.reads["a/fast"]
        await asyncio.sleep(300)
        assert 50 <= rig.reads["a/fast"] - reads <= 60
        assert len(rig.sink.for_tag("slow")) == 2, "a loss is reported once"
        rig.unresponsive.clear()
        await asyncio.sleep(5.1)
        assert rig.sink.points["a/fast"] == (7, "good")
        assert rig.sink.points["a/slow"] == (None, "bad/invalid"), "not ten minutes later"

    run_script(script)


def test_nothing_is_put_while_storage_is_blocked() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        count = len(rig.sink.batches)
        rig.takes_s["b"] = 0.4
        await asyncio.sleep(0.6)
        rig.sink.blocked = True  # while `b` is being read
        await asyncio.sleep(60)
        assert len(rig.sink.batches) <= count + 2
        assert rig.report().paused_scans > 100
        rig.sink.blocked = False
        await asyncio.sleep(1)
        assert rig.sink.batches[-1].monotonic_ns > now_ns() - S

    run_script(script)


def test_read_now_polls_one_device_immediately() -> None:
    async def script(rig: Rig) -> None:
        rig.unresponsive |= {"a", "b"}
        await asyncio.sleep(100.5)
        rig.unresponsive.clear()
        rig.polling.read_now("a")
        await asyncio.sleep(0.1)
        assert rig.sink.points["a/fast"] == (7, "good")
        assert rig.sink.points["b/fast"] == (None, "bad/comm-lost")

    run_script(script)


def test_read_after_a_write_follows_the_scan_in_progress() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.1)
        rig.takes_s["a"] = 0.2
        for _ in range(5):
            rig.polling.read_tags("a", ["slow"])
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.7)
        assert rig.reads == {"a/fast": 1, "a/slow": 3, "b/fast": 1}

    run_script(script)


@pytest.mark.parametrize(
    "reading", [Reading(values=()), Reading(values=(1, 2)), Reading(values=(1,), quality=(q.GOOD, q.BAD))]
)
def test_reading_that_does_not_fit_its_layout_is_not_stored(reading: Reading) -> None:
    class Miscounting(Rig):
        async def read(self, layout: Layout) -> Reading:
            return reading

    async def main() -> None:
        rig, batches = Miscounting(), []
        rig.sink.put = batches.append
        with pytest.raises(ExceptionGroup) as caught:
            async with asyncio.timeout(5):
                await rig.polling.run()
        assert caught.group_contains(ValueError, match="expected 1: one for each column")
        assert not batches

    run(main())


@pytest.mark.parametrize("error", [asyncio.CancelledError, SystemExit])
def test_library_that_cancels_or_exits_fails_only_that_read(error: type[BaseException]) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        rig.error, rig.unresponsive = error, {"b"}
        await asyncio.sleep(1)
        assert rig.sink.points["b/fast"] == (None, "bad/comm-lost")
        assert error.__name__ in rig.device("b").reason
        rig.unresponsive.clear()
        await asyncio.sleep(1)
        assert rig.sink.points["b/fast"] == (7, "good")

    run_script(script)


@pytest.mark.parametrize(
    ("field", "content"),
    [
        ("quality", "good"),
        ("quality", True),
        ("source_time_ns", 1.7e18),
        ("columns", (1,)),
        ("columns", (-1,)),
    ],
)
def test_malformed_reading_is_not_stored(field: str, content: object) -> None:
    class Malformed(Rig):
        async def read(self, layout: Layout) -> Reading:
            return Reading(values=(1,), **{field: content})

    async def main() -> None:
        rig, batches = Malformed(), []
        rig.sink.put = batches.append
        with pytest.raises(ExceptionGroup) as caught:
            async with asyncio.timeout(5):
                await rig.polling.run()
        assert caught.group_contains(ValueError, match=f"{field}: found")
        assert not batches

    run(main())


def batches_of(raw_type: ValueType, *readings: Callable[[], Reading]) -> list:
    """Poll two float tags whose raw values have `raw_type`, once for each function."""
    layout = Layout(
        device="d", scan="", points=[Point(device="d", tag=t, type=ValueType.FLOAT) for t in "ab"]
    )
    layout.raw_types = raw_type, raw_type
    sink, batches, remaining = RecordingSink(), [], iter(readings)
    sink.put = batches.append

    async def read(layout: Layout) -> Reading:
        return next(remaining)()

    async def main() -> None:
        polling = Polling({layout: S}, read, sink=sink, clock=LoopClock(), devices={"d": DeviceHealth("d")})
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(len(readings) - 0.5):
                await polling.run()

    run(main())
    return batches


@pytest.mark.parametrize(
    ("raw_type", "right", "wrong"),
    [
        (ValueType.INT, 2.0, 1.5),
        (ValueType.INT, 2, "12"),
        (ValueType.FLOAT, 2, (1.0,)),
        (ValueType.BOOL, 1, 2),
        (ValueType.STRING, "a", b"a"),
        (ValueType.STRUCTURE, [1], object()),
    ],
)
def test_value_of_another_type_is_bad(raw_type: ValueType, right: object, wrong: object) -> None:
    first, *others = batches_of(
        raw_type, lambda: Reading(values=(right, right)), *[lambda: Reading(values=(right, wrong))] * 2
    )
    assert (first.values, first.quality) == ((right, right), q.GOOD)
    assert [(b.values, b.quality) for b in others] == [((right, None), (q.GOOD, q.BAD | q.INVALID))] * 2


def test_lists_of_a_reading_are_copied() -> None:
    values = [1, 2]
    (batch,) = batches_of(ValueType.INT, lambda: Reading(values=values, quality=[q.GOOD, q.UNCERTAIN]))
    values[0] = 9
    assert (batch.values, batch.quality) == ((1, 2), (q.GOOD, q.UNCERTAIN))
