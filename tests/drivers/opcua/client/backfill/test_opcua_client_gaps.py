"""Values recorded during an outage arrive exactly once, whatever the order of history and live
notifications.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from itertools import groupby
from random import Random
from typing import Any

import pytest

from tests.drivers.opcua.client.recording_server import RecordingServer

pytest.importorskip("asyncua", reason="the client runs on it")

from drivers.opcua.client.backfill import gap
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.batch import BatchCause
from tests.aio.memory import until
from tests.drivers.opcua.reading_client import ReadingClient
from tests.drivers.opcua.scripted_server import play, tags
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow


@pytest.fixture
def cut(tmp_path, monkeypatch):
    """Return a function that repeatedly drops the connection while tags change."""

    def run_cuts(dice: Random, names: tuple[str, ...], more: str, **changes: Any) -> None:
        async def change(server: RecordingServer) -> None:
            while True:
                for name in names:
                    server.change(name)
                await asyncio.sleep(dice.choice([0.007, 0.03, 0.2]))

        async def script(client: ReadingClient, server: RecordingServer) -> None:
            changing = asyncio.create_task(change(server))
            for _ in range(4):
                await until(lambda: client.value("a") is not None and client.value("a")[1] == "good")
                await asyncio.sleep(dice.uniform(0, 3))
                server.is_there = False
                client.driver._connection.drop("cut")
                await asyncio.sleep(dice.choice([0.01, 0.3, 5, 40]))
                server.is_there = True
            await asyncio.sleep(8)
            assert not changing.done(), changing.exception()
            changing.cancel()
            await asyncio.sleep(60)
            for name in names:
                past, live = history_and_live_values(client, name)
                assert live == sorted(live), "live values never go back in time"
                count = Counter(
                    past + [value for value, _ in groupby(live)]
                )  # a value may stay the same during a short outage
                assert {
                    number: count[number] for number in range(len(server.signals[name])) if count[number] != 1
                } == {}

        play(
            monkeypatch,
            tmp_path,
            tags(*names, **dict.fromkeys(names, more)),
            script,
            RecordingServer(),
            **changes,
        )

    return run_cuts


def history_and_live_values(client: ReadingClient, tag: str) -> tuple[list[float], list[float]]:
    """Return the good values from the history and the good live values."""
    values: tuple[list[float], list[float]] = [], []
    for batch in client.shown.batches:
        for point, value, quality, _ in batch.rows():
            if point.tag == tag and not quality:
                values[batch.cause is not BatchCause.HISTORY].append(value)
    return values


ORDERS = pytest.mark.parametrize(
    ("lag_ms", "tick_ms", "ahead_ms"),
    [
        (0, 1, 0),
        (0, 16, -3_600_000),
        (0, 1000, 4 * 86_400_000),
        (700, 1, 4 * 86_400_000),
        (4000, 16, 0),
        (4000, 1000, -3_600_000),
    ],
)


@ORDERS
def test_no_value_is_lost_or_duplicated(cut, lag_ms, tick_ms, ahead_ms):
    """This holds for any history lag, timestamp resolution and server clock offset."""
    cut(Random(lag_ms + tick_ms), ("a",), ", sampling: 0s", lag_ms=lag_ms, tick_ms=tick_ms, ahead_ms=ahead_ms)


@pytest.mark.long
@pytest.mark.integration
@ORDERS
@seeds(1, of=20)
def test_no_value_is_lost_or_duplicated_in_any_order(cut, lag_ms, tick_ms, ahead_ms, seed):
    cut(Random(seed), ("a",), ", sampling: 0s", lag_ms=lag_ms, tick_ms=tick_ms, ahead_ms=ahead_ms)


def test_values_lost_to_queue_overflow_are_read_from_history(cut):
    """While a long history is read, live values wait in the server's short queues."""
    cut(Random(1), ("a", "b"), ", sampling: 1s", page_ms=1500)


def test_history_read_is_retried_if_continuation_points_run_out(cut, monkeypatch):
    monkeypatch.setattr(gap, "PAGE_SIZE", 20)
    cut(Random(2), ("a", "b", "c", "d", "e"), ", sampling: 0s", points_max=2)


@pytest.mark.integration
def test_temporarily_empty_history_is_read_again(cut):
    cut(Random(3), ("a",), ", sampling: 0s", lag_ms=4000, status_of_nothing=StatusCode.BadNoData)


def test_history_is_read_for_node_that_appears_late(tmp_path, monkeypatch):
    async def script(client: ReadingClient, server: RecordingServer) -> None:
        server.change("a")
        await until(lambda: client.value("a") == (0.0, "good"))
        server.unknown = {"a"}
        client.driver._connection.drop("the server restarts")
        await until(lambda: client.value("a") == (None, "bad/no-such-address"))
        server.change("a"), await asyncio.sleep(1), server.change("a")
        server.unknown = set()
        await until(lambda: client.value("a") == (2.0, "good"))
        await asyncio.sleep(60)
        assert history_and_live_values(client, "a") == ([1.0], [0.0, 2.0])

    play(monkeypatch, tmp_path, tags("a", a=", sampling: 0s"), script, RecordingServer())


def test_server_clock_step_does_not_break_later_backfill(tmp_path, monkeypatch):
    """One value has a timestamp in the year 30,000, as after a clock battery failure.

    Then the time is correct again.
    """

    async def script(client: ReadingClient, server: RecordingServer) -> None:
        server.change("a")
        await until(lambda: client.value("a") == (0.0, "good"))
        server.ahead_ms = 28_000 * 31_536_000_000
        server.change("a")
        await until(lambda: client.value("a") == (1.0, "good"))
        client.driver._connection.drop("cut")
        await until(lambda: client.value("a") == (None, "bad/comm-lost"))
        await until(lambda: client.value("a") == (1.0, "good"))
        server.ahead_ms = 0
        server.change("a")
        await until(lambda: client.value("a") == (2.0, "good"))
        server.is_there = False
        client.driver._connection.drop("cut")
        for _ in range(3):
            await asyncio.sleep(1)
            server.change("a")
        server.is_there = True
        await until(lambda: client.value("a") == (5.0, "good"))
        assert history_and_live_values(client, "a")[0] == [3.0, 4.0]

    play(monkeypatch, tmp_path, tags("a", a=", sampling: 0s"), script, RecordingServer())


def test_read_now_does_not_overtake_backfill(tmp_path, monkeypatch):
    """An immediate read is requested while the history is being read and the newest values are queued on the
    server.
    """

    async def script(client: ReadingClient, server: RecordingServer) -> None:
        server.change("a")
        await until(lambda: client.value("a") == (0.0, "good"))
        server.is_there = False
        client.driver._connection.drop("cut")
        await asyncio.sleep(1)
        server.change("a")
        server.page_ms = 1000
        server.is_there = True
        await until(
            lambda: any(type(request).__name__ == "HistoryReadRequest" for request in server.requests)
        )
        for _ in range(3):
            server.change("a")
            client.driver.read_now("d")
            await asyncio.sleep(0.1)
        await until(lambda: client.value("a") == (4.0, "good"))
        await asyncio.sleep(60)
        past, live = history_and_live_values(client, "a")
        assert sorted(past + live) == [0.0, 1.0, 2.0, 3.0, 4.0]
        client.driver.read_now("d")
        await until(lambda: history_and_live_values(client, "a")[1][-2:] == [4.0, 4.0])

    play(monkeypatch, tmp_path, tags("a", a=", sampling: 0s"), script, RecordingServer())


@pytest.mark.parametrize("has_points", [True, False])
def test_rarely_changing_tag_does_not_hide_history_of_others(tmp_path, monkeypatch, has_points: bool) -> None:
    """A request has one start time for all nodes, so the first pages of the other tags contain only known
    values.
    """
    monkeypatch.setattr(gap, "PAGE_SIZE", 20)

    async def script(client: ReadingClient, server: RecordingServer) -> None:
        server.has_points = has_points
        server.change("quiet"), server.change("a")
        await asyncio.sleep(10)
        for _ in range(99):
            server.change("a")
            await asyncio.sleep(0.1)
        await until(lambda: client.value("a") == (99.0, "good"))
        server.is_there = False
        client.driver._connection.drop("cut")
        for _ in range(100):
            server.change("a")
            await asyncio.sleep(0.001)
        server.change("quiet")
        await asyncio.sleep(40)  # by then, both gaps start at about the same time
        server.is_there = True
        await until(lambda: client.value("a") == (199.0, "good"))
        assert history_and_live_values(client, "a")[0] == [float(number) for number in range(100, 199)]

    play(monkeypatch, tmp_path, tags("a", "quiet", a=", sampling: 0s"), script, RecordingServer())
