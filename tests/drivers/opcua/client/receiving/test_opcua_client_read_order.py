"""A notification that is older than a read never becomes the current value, and no change is dropped."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest

pytest.importorskip("asyncua", reason="the client runs on it")

from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.core.batch import BatchCause
from tests.aio.memory import LoopClock
from tests.drivers.opcua import scripted_server
from tests.drivers.opcua.lasting_server import LastingServer
from tests.drivers.opcua.reading_client import SITE, ReadingClient

pytestmark = pytest.mark.slow

SCAN_S = 10
HOUR_NS = 3600 * 10**9


class Plc:
    """One variable. The test decides when the server samples it."""

    def __init__(self, client: ReadingClient, server: LastingServer, clock: str) -> None:
        self.client, self.server, self.clock = client, server, clock
        self.changes = 0

    def change(self, value: float) -> None:
        self.changes += 1
        now_ns = LoopClock().wall_ns()
        time_ns = {
            "exact": now_ns,
            "none": None,
            "frozen": HOUR_NS,
            "steps back": now_ns - self.changes * HOUR_NS,
        }[self.clock]
        self.server.values["a"] = DataValue(Variant(BuiltInType.DOUBLE, float(value)), 0, time_ns)

    def sample(self) -> DataValue:
        self.server.set("a", self.server.values["a"])
        return self.server.values["a"]

    async def write(self, value: float) -> None:
        """Change the variable, and read it as the gateway does after a command."""
        await asyncio.sleep(0.1)
        self.change(value)
        self.client.driver.read_tags("d", ["a"])
        await asyncio.sleep(0.1)
        assert self.client.value("a") == (value, "good")

    def values(self, *, is_live: bool = True) -> list[float]:
        """Return the live values without repetitions, or the history."""
        batches = [b for b in self.client.shown.batches if (b.cause is not BatchCause.HISTORY) is is_live]
        values = [value for batch in batches for value in batch.values if value is not None]
        return [v for n, v in enumerate(values) if not (is_live and n and v == values[n - 1])]


@pytest.fixture(params=["exact", "none", "frozen", "steps back"])
def play(request, tmp_path, monkeypatch):
    """Run a script with each kind of source timestamp. It starts just after the notification of 50."""
    site = SITE.replace("fast: 50ms", f"fast: {SCAN_S}s")
    monkeypatch.setattr("tests.drivers.opcua.reading_client.SITE", site)
    monkeypatch.setattr(scripted_server, "ReadingClient", partial(ReadingClient, waits=""))

    def run(script):
        async def start(client, server):
            plc = Plc(client, server, request.param)
            plc.change(50)
            await client.until(lambda: client.value("a") == (50, "good"), 2 * SCAN_S)
            await script(plc)

        scripted_server.play(monkeypatch, tmp_path, scripted_server.tags("a"), start, LastingServer())

    return run


@pytest.mark.parametrize("meanwhile", [None, 300, 50])
def test_a_sample_that_is_sent_again_after_an_outage_does_not_undo_a_write(play, meanwhile):
    async def script(plc):
        last_sample = plc.server.values["a"]
        await plc.write(200)
        plc.server.cut()
        await asyncio.sleep(1)
        if meanwhile:
            plc.change(meanwhile)
        (subscription,) = plc.server.subscriptions.values()
        subscription.queue += [(handle, last_sample) for handle, _ in subscription.items.values()]
        plc.server.is_there = True
        await asyncio.sleep(3 * SCAN_S)
        assert plc.values() == [50, 200, *filter(None, [meanwhile])]
        assert plc.values(is_live=False) == []
        plc.change(50)  # the server's last sample, so only a poll finds it
        await asyncio.sleep(SCAN_S + 1)
        assert plc.client.value("a") == (50, "good")

    play(script)


@pytest.mark.parametrize("second", [300, 50])
def test_the_sample_of_a_write_does_not_undo_the_next_write(play, second):
    async def script(plc):
        await plc.write(200)
        plc.sample()
        await plc.write(second)
        await asyncio.sleep(SCAN_S)
        plc.sample()
        await asyncio.sleep(2 * SCAN_S)
        assert (plc.values(), plc.values(is_live=False)) == ([50, 200, second], [])

    play(script)


def test_a_change_that_a_read_has_overtaken_is_history(play):
    async def script(plc):
        plc.change(60)
        plc.sample()
        await plc.write(200)
        await asyncio.sleep(2 * SCAN_S)
        assert (plc.values(), plc.values(is_live=False)) == ([50, 200], [60])
        assert plc.clock != "none" or plc.client.value("a") == (200, "good"), "ordered by arrival"

    play(script)


def test_a_change_after_a_read_is_current_with_its_notification(play):
    async def script(plc):
        await asyncio.sleep(SCAN_S / 2)
        await plc.write(200)
        plc.sample()
        plc.change(70)
        plc.sample()
        await asyncio.sleep(SCAN_S / 2 + 1)  # before the first poll
        assert (plc.values(), plc.values(is_live=False)) == ([50, 200, 70], [])

    play(script)


def test_a_value_that_keeps_changing_returns_to_its_subscription(play):
    async def script(plc):
        plc.change(60)
        plc.sample()
        await plc.write(61)
        for value in range(62, 70):
            plc.change(value)
            await asyncio.sleep(SCAN_S)
            plc.sample()
        await asyncio.sleep(2 * SCAN_S)
        assert (plc.values(), plc.values(is_live=False)) == ([50, *range(61, 70)], [60])

    play(script)
