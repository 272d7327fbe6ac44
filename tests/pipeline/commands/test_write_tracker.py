"""The reads after a write, and what is known about the device meanwhile."""

import asyncio

import pytest

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.command import Command, Outcome
from gateway.pipeline.commands.write_tracker import WriteTracker
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.drivers.s7.memory_plc import MemoryPlc
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import now_ns, run

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
scan: {normal: 1h}
links: {plc: {driver: s7, host: 127.0.0.1, timeout: 60s}}
devices:
  d:
    link: plc
    tags:
      a: {at: DB1.DBW0, type: Int, write: {}}
      b: {at: DB1.DBW2, type: Int, write: {}}
"""


class DelayedDevice:
    """A device that confirms after 1 ms, applies a write after `delay_s`, and limits it to 100."""

    def __init__(self, folder):
        self.config = folder / "gateway.yaml"
        self.values, self.reads = {"a": 50, "b": 50}, []
        self.delay_s, self.outcome, self.responds = 0, Outcome.SENT, True
        self.tracker = WriteTracker(
            image=lambda: self.image,
            encode=lambda _device, _tag, value: round(value),
            read_tags=self.read_tags,
        )
        self.reload(SITE)
        self.scan()

    def reload(self, text):
        self.config.write_text(text)
        compiled = compile_site(load(self.config, kinds()))
        self.image = Image(compiled.layouts)
        self.layout = self.image.place("d", "a")[0]
        self.tracker.set_site(compiled.site)

    def scan(self, quality=q.GOOD):
        values = tuple(self.values[tag] for tag in self.layout.index)
        self.image.update(Batch(layout=self.layout, values=values, quality=quality, received_ns=now_ns()))

    def read_tags(self, _device, tags):
        self.reads.append(tags)
        if self.responds:
            self.scan()

    async def execute(self, command, _on_sent):
        assert self.tracker.is_outdated("d", command.tag)
        await asyncio.sleep(0.001)
        if self.outcome is not Outcome.REJECTED:
            change = {command.tag: min(round(command.value), 100)}
            asyncio.get_running_loop().call_later(self.delay_s, self.values.update, change)
        return command.result(self.outcome)

    async def write(self, value, tag="a"):
        command = Command(
            id="1", device="d", tag=tag, value=value, issuer="test", received_ns=0, deadline_monotonic_ns=0
        )
        await self.tracker.send(self, command, lambda: None)

    def has(self, *values):
        return [self.tracker.device_has("d", "a", value) for value in values]


def with_plant(test):
    def wrapper(tmp_path):
        async def main():
            plant = DelayedDevice(tmp_path)
            await test(plant)
            await asyncio.sleep(3)
            plant.reads.clear()
            await asyncio.sleep(60)
            assert not plant.reads
            assert not plant.image.snapshot(plant.layout).watchers

        run(main())

    return wrapper


@with_plant
async def test_reads_are_combined_and_do_not_delay_the_result(plant):
    await plant.write(79.8)
    await plant.write(1, "b")
    assert (plant.reads, plant.has(50, 80)) == ([], [None, None])
    assert plant.tracker.pending_value("d", "a") == 80
    await asyncio.sleep(5)
    assert (plant.reads, plant.has(50, 80.2)) == ([["a", "b"]], [False, True])
    assert plant.tracker.pending_value("d", "a") is None


@with_plant
async def test_late_write_with_unknown_outcome_is_read_until_it_shows(plant):
    plant.delay_s, plant.outcome = 1.5, Outcome.UNKNOWN
    await plant.write(80)
    await asyncio.sleep(1)
    assert (plant.has(50), plant.tracker.pending_value("d", "a")) == ([None], None)
    assert await plant.tracker.wait_shown("d", "a")


@with_plant
async def test_limited_value_is_known_after_within(plant):
    await plant.write(120)
    assert not await plant.tracker.wait_shown("d", "a")
    assert plant.has(100, 120) == [True, False]
    assert len(plant.reads) <= 7


@with_plant
async def test_reading_from_before_the_write_never_decides(plant):
    plant.responds = False
    await plant.write(80)
    await asyncio.sleep(60)
    assert plant.has(50, 80) == [None, None]
    for quality in (q.UNCERTAIN | q.STALE, q.UNCERTAIN | q.SUBSTITUTED):
        plant.scan(quality)
        assert plant.has(80) == [None]
    plant.scan()
    assert plant.has(80) == [True]


@with_plant
async def test_old_value_does_not_confirm_a_write_that_restores_it(plant):
    plant.delay_s = 0.6
    await plant.write(80)
    await asyncio.sleep(0.4)
    await plant.write(50)
    await asyncio.sleep(0.3)
    assert (plant.values["a"], plant.has(50)) == (80, [None])
    assert await plant.tracker.wait_shown("d", "a")


@with_plant
async def test_rejected_write_changes_nothing(plant):
    plant.outcome = Outcome.REJECTED
    await plant.write(80)
    await asyncio.sleep(1)
    assert (plant.reads, plant.has(50)) == ([], [True])


@with_plant
async def test_reload_keeps_only_the_writes_of_remaining_tags(plant):
    await plant.write(80)
    await plant.write(80, "b")
    plant.reload(SITE.partition("      b:")[0])
    await asyncio.sleep(1)
    assert (plant.reads, plant.has(80)) == ([["a"]], [True])


@pytest.mark.parametrize("interface", ["read_tags", "read_now"])
def test_running_gateway_reads_a_written_tag_before_its_scan(tmp_path, monkeypatch, interface):
    config = tmp_path / "gateway.yaml"
    config.write_text(SITE)
    monkeypatch.setattr(asyncio, "open_connection", MemoryPlc({1: bytes(4)}).open_connection)

    async def main():
        gateway = Gateway(config, state=tmp_path / "state", clock=SystemClock())
        running = asyncio.create_task(gateway.run(load(config, kinds())))
        try:
            async with asyncio.timeout(scaled_timeout(10)):
                await until(lambda: gateway._is_started and gateway.hub.image.find("d", "a").value == 0)
                if interface == "read_now":
                    del gateway.links.driver_of("d").read_tags
                await gateway.dispatcher.command("d", "a", 80, issuer="test")
                await until(lambda: gateway.hub.image.find("d", "a").value == 80)
        finally:
            gateway.stop()
            await running

    asyncio.run(main())


@with_plant
async def test_old_value_does_not_confirm_a_repeated_write_that_restores_it(plant):
    plant.delay_s = 0.6
    await plant.write(80)
    await asyncio.sleep(0.4)
    await plant.write(50)
    await plant.write(50)
    await asyncio.sleep(0.3)
    assert (plant.values["a"], plant.has(50)) == (80, [None])
