"""However often the gateway is killed, and whenever: each value that the server recorded comes once."""

from __future__ import annotations

import asyncio
from collections import Counter
from itertools import groupby
from random import Random

import pytest

from tests.seeds import seeds

pytest.importorskip("asyncua", reason="the client runs on it")

from drivers.opcua.client import driver as driver_module
from drivers.opcua.client import gap
from gateway.core.batch import Cause
from tests.aio.memory import until
from tests.drivers.opcua.client.recording_server import RecordingServer
from tests.drivers.opcua.killed_gateway import KilledGateway
from tests.drivers.opcua.scripted_server import tags
from tests.virtual_time import run


def kill_again_and_again(folder, monkeypatch, dice, *, names=("a", "b"), kills=5, **changes):
    monkeypatch.setattr(gap, "PAGE", 20)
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
        kept = gateway.kept(name)
        past = [value for value, cause in kept if cause is Cause.HISTORY]
        live = [value for value, cause in kept if cause is not Cause.HISTORY]
        assert live == sorted(live), "what is true now never goes back"
        count = Counter(past + [value for value, _ in groupby(live)])
        first = int(min(count))
        wrong = {one: count[one] for one in range(first, len(server.signals[name])) if count[one] != 1}
        assert wrong == {}


@seeds(1, of=4)
def test_each_value_comes_once_however_often_the_gateway_is_killed(tmp_path, monkeypatch, seed):
    kill_again_and_again(tmp_path, monkeypatch, Random(seed), page_ms=400)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(60))
def test_each_value_comes_once_whatever_the_server_does(tmp_path, monkeypatch, seed):
    """Its history is slow and late, its times are coarse, its clock is wrong."""
    dice = Random(seed)
    changes = {
        "page_ms": dice.choice([10, 400, 1500]),
        "lag_ms": dice.choice([0, 0, 4000]),
        "tick_ms": dice.choice([1, 1, 16]),
        "ahead_ms": dice.choice([0, -3_600_000, 4 * 86_400_000]),
    }
    kill_again_and_again(tmp_path, monkeypatch, dice, **changes)


@pytest.fixture
def play(tmp_path, monkeypatch):
    """`script(gateway, server)` of a tag `a`, whose history is slow: values of an outage of 1000 s."""
    monkeypatch.setattr(gap, "PAGE", 20)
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
            await until(lambda: client.driver.last_of("d", "a") is not None)
            await asyncio.sleep(1)
        assert 20 < len(gateway.kept("a")) < 300
        await script(gateway, server)
        return gateway.kept("a")

    return lambda script: run(main(script))


async def read_all(gateway, server):
    async with gateway.run():
        await asyncio.sleep(60)
        await until(lambda: not gateway.unread_history.exists())


def test_what_live_values_went_past_is_read_after_the_next_start(play):
    kept = play(read_all)
    assert sorted(value for value, _ in kept if value < 1000) == [float(one) for one in range(1000)]


@pytest.mark.long
def test_a_start_without_the_server_forgets_nothing(play):
    async def script(gateway, server):
        server.is_there = False
        for _ in range(3):
            async with gateway.run():
                await asyncio.sleep(100)
        server.is_there = True
        await read_all(gateway, server)

    kept = play(script)
    assert sorted(value for value, _ in kept if value < 1000) == [float(one) for one in range(1000)]


def test_the_past_of_another_node_is_not_read_for_a_tag_with_a_new_address(play):
    async def script(gateway, server):
        read = len(gateway.kept("a"))
        server.change("b")
        gateway.tags = gateway.tags.replace("s=a", "s=b")
        await read_all(gateway, server)
        assert [value for value, _ in gateway.kept("a")][read:] == [0.0]

    play(script)


def test_a_damaged_file_is_said_and_costs_no_live_value(play, caplog):
    async def script(gateway, server):
        gateway.unread_history.write_bytes(b"\0" * 100)
        server.change("a")
        await read_all(gateway, server)
        assert gateway.kept("a")[-1][0] == 1001.0

    play(script)
    (said,) = [one for one in caplog.records if "history is lost" in one.message]
    assert "unread-history.json: is damaged" in said.reason


def test_a_history_that_begins_later_is_said_once(play, caplog):
    async def script(gateway, server):
        del server.signals["a"][:-1]
        server.change("a")
        await read_all(gateway, server)

    play(script)
    (said,) = [one for one in caplog.records if "history has nothing" in one.message]
    assert said.tags == "d/a"
    assert said.levelname == "WARNING"
