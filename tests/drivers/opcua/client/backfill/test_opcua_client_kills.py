"""Each value that the server recorded arrives exactly once, whenever and however often the
gateway is killed.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from itertools import groupby
from random import Random

import pytest

from tests.support.seeds import seeds

pytest.importorskip("asyncua", reason="the client runs on it")

from drivers.opcua.client import driver as driver_module
from drivers.opcua.client.backfill import gap
from gateway.core.batch import BatchCause
from tests.aio.memory import until
from tests.drivers.opcua.client.recording_server import RecordingServer
from tests.drivers.opcua.killed_gateway import KilledGateway
from tests.drivers.opcua.scripted_server import tags
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


def kill_repeatedly(folder, monkeypatch, dice, *, names=("a", "b"), kills=5, **changes):
    monkeypatch.setattr(gap, "PAGE_SIZE", 20)
    server = RecordingServer()
    vars(server).update(changes)
    monkeypatch.setattr(driver_module, "open_session", server.open)
    gateway = KilledGateway(folder, tags(*names, **dict.fromkeys(names, ", sampling: 0s")), dice)

    async def change():
        while True:
            for name in names:
                server.change(name)
            await asyncio.sleep(dice.choice([0.03, 0.2, 1]))

    async def main():
        changing = asyncio.create_task(change())
        await asyncio.sleep(1)
        async with gateway.run():
            await asyncio.sleep(dice.uniform(1, 8))
        for _ in range(kills):
            await asyncio.sleep(dice.choice([0.1, 30, 400]))
            server.is_there = dice.random() < 0.7
            async with gateway.run() as client:
                await asyncio.sleep(dice.uniform(0, 20))
                if dice.random() < 0.5:
                    server.is_there = False
                    client.driver._connection.drop("cut")
                    await asyncio.sleep(dice.choice([0.1, 5, 90]))
                    server.is_there = dice.random() < 0.8
                    await asyncio.sleep(dice.uniform(0, 15))
        server.is_there = True
        async with gateway.run():
            await asyncio.sleep(30)
            assert not changing.done(), changing.exception()
            changing.cancel()
            await asyncio.sleep(60)
            await until(lambda: not gateway.unread_history.exists())

    run(main())
    for name in names:
        stored = gateway.stored_values(name)
        past = [value for value, cause in stored if cause is BatchCause.HISTORY]
        live = [value for value, cause in stored if cause is not BatchCause.HISTORY]
        assert live == sorted(live), "live values never go back in time"
        count = Counter(past + [value for value, _ in groupby(live)])
        first = int(min(count))
        miscounted = {
            number: count[number] for number in range(first, len(server.signals[name])) if count[number] != 1
        }
        assert miscounted == {}


@pytest.mark.integration
@seeds(1, of=4)
def test_each_value_arrives_once_despite_repeated_kills(tmp_path, monkeypatch, seed):
    kill_repeatedly(tmp_path, monkeypatch, Random(seed), page_ms=400)


@pytest.mark.integration
@seeds(1, of=20)
def test_each_value_arrives_once_with_imperfect_server(tmp_path, monkeypatch, seed):
    """The server's history is slow and lags, its timestamps are coarse, and its clock is wrong."""
    dice = Random(seed)
    changes = {
        "page_ms": dice.choice([10, 400, 1500]),
        "lag_ms": dice.choice([0, 0, 4000]),
        "tick_ms": dice.choice([1, 1, 16]),
        "ahead_ms": dice.choice([0, -3_600_000, 4 * 86_400_000]),
    }
    kill_repeatedly(tmp_path, monkeypatch, dice, **changes)


@pytest.fixture
def play(tmp_path, monkeypatch):
    """Return a function that runs `script(gateway, server)` after an interrupted backfill.

    The tag `a` has a slow history with the values of a 1000 s outage.
    """
    monkeypatch.setattr(gap, "PAGE_SIZE", 20)
    server = RecordingServer()
    server.page_ms = 1000
    monkeypatch.setattr(driver_module, "open_session", server.open)
    gateway = KilledGateway(tmp_path, tags("a", a=", sampling: 0s"), Random(1))

    async def main(script):
        server.change("a")
        async with gateway.run():
            await asyncio.sleep(2)
        for _ in range(1000):
            await asyncio.sleep(1)
            server.change("a")
        async with gateway.run() as client:
            await until(lambda: client.driver.last_data_value("d", "a") is not None)
            await asyncio.sleep(1)
        assert 20 < len(gateway.stored_values("a")) < 300
        await script(gateway, server)
        return gateway.stored_values("a")

    return lambda script: run(main(script))


async def read_all(gateway, server):
    async with gateway.run():
        await asyncio.sleep(60)
        await until(lambda: not gateway.unread_history.exists())


def test_interrupted_backfill_resumes_after_restart(play):
    stored = play(read_all)
    assert sorted(value for value, _ in stored if value < 1000) == [float(number) for number in range(1000)]


@pytest.mark.integration
def test_start_without_server_keeps_unread_spans(play):
    async def script(gateway, server):
        server.is_there = False
        for _ in range(3):
            async with gateway.run():
                await asyncio.sleep(100)
        server.is_there = True
        await read_all(gateway, server)

    stored = play(script)
    assert sorted(value for value, _ in stored if value < 1000) == [float(number) for number in range(1000)]


def test_history_is_not_backfilled_after_tag_address_changes(play):
    async def script(gateway, server):
        read = len(gateway.stored_values("a"))
        server.change("b")
        gateway.tags = gateway.tags.replace("s=a", "s=b")
        await read_all(gateway, server)
        assert [value for value, _ in gateway.stored_values("a")][read:] == [0.0]

    play(script)


def test_corrupt_unread_history_file_is_logged_and_live_values_continue(play, caplog):
    async def script(gateway, server):
        gateway.unread_history.write_bytes(b"\0" * 100)
        server.change("a")
        await read_all(gateway, server)
        assert gateway.stored_values("a")[-1][0] == 1001.0

    play(script)
    (logged,) = [record for record in caplog.records if "they will not be backfilled" in record.message]
    assert "unread-history.json: is corrupt" in logged.reason


def test_history_that_does_not_cover_outage_is_logged_once(play, caplog):
    async def script(gateway, server):
        del server.signals["a"][:-1]
        server.change("a")
        await read_all(gateway, server)

    play(script)
    (logged,) = [record for record in caplog.records if "history does not cover an outage" in record.message]
    assert logged.tags == "d/a"
    assert logged.levelname == "WARNING"
