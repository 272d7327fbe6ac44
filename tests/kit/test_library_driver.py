"""A minimal driver built with the driver kit around an asyncio library, and a plant that can be
disconnected.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause, BatchKind
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.driver import LinkDriver, LinkReport, LinkState
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.ports import Sink
from gateway.kit.connection import CLOSE_TIMEOUT_S, ClientConnection
from gateway.kit.device_health import DeviceHealth
from gateway.kit.event_batcher import EventBatcher
from gateway.kit.polling import Polling, Reading
from gateway.kit.writes.commands import CommandExecutor, DeviceCommands, command_limits
from gateway.kit.writes.read_back import ReadBack
from tests.aio.memory import LoopClock, until
from tests.kit.recording_sink import RecordingSink
from tests.support.virtual_time import now_ns, run

S = 10**9


# --- a third-party library ---


class ValveError(Exception):
    """Raised by the library when its connection is lost."""


class LibraryDevice:
    """The device that the library connects to."""

    def __init__(self) -> None:
        self.values: dict[str, float] = {"level": 4.0, "valve": 0.0}
        self.is_reachable = True
        self.is_slow = False
        self.clients: set[Client] = set()
        self.reads = 0

    def cut(self) -> None:
        """Simulate an unplugged cable."""
        self.is_reachable = False
        for client in self.clients:
            client.changes.put_nowait(None)


class Client:
    """One connection, with `read`, `write` and a subscription to changes."""

    def __init__(self, plant: LibraryDevice) -> None:
        self.plant = plant
        self.changes: asyncio.Queue[tuple[str, float] | None] = asyncio.Queue()

    async def read(self, name: str) -> float:
        await self._round_trip()
        self.plant.reads += 1
        return self.plant.values[name]

    async def write(self, name: str, value: float) -> None:
        await self._round_trip()
        self.plant.values[name] = value

    async def subscribe(self) -> AsyncIterator[tuple[str, float]]:
        while (change := await self.changes.get()) is not None:
            yield change
        raise ValveError("connection reset")

    async def _round_trip(self) -> None:
        await asyncio.sleep(0.01)
        if not self.plant.is_reachable:
            raise ValveError("no answer")


@asynccontextmanager
async def connected(plant: LibraryDevice) -> AsyncIterator[Client]:
    if plant.is_slow:
        await asyncio.sleep(3600)
    if not plant.is_reachable:
        raise ConnectionRefusedError(111, "refused")
    client = Client(plant)
    plant.clients.add(client)
    try:
        yield client
    finally:
        plant.clients.discard(client)
        if not plant.is_reachable:
            await asyncio.sleep(3600)  # closing hangs, because the peer is gone


# --- the driver ---------------------------------------------------------------------------------------------


BOUNDS = command_limits("valves", "valves")


class ValveDriver(DeviceCommands[str, None]):
    """A driver that polls one tag, and subscribes to and writes another."""

    frames = None

    def __init__(
        self, plant: LibraryDevice, polled: Layout, subscribed: Layout, *, sink: Sink, clock: Clock
    ) -> None:
        self.sink, self.clock = sink, clock
        self.connection = ClientConnection(
            "line", "plant", lambda: connected(plant), clock=clock, losses=(ValveError,)
        )
        devices = {"d": DeviceHealth("d")}
        self.polling = Polling(
            {polled: 10 * S}, self.read, sink=sink, clock=clock, devices=devices, losses=(ValveError,)
        )
        self.events = EventBatcher(subscribed)
        commands = CommandExecutor(
            self,
            {("d", "valve"): "valve"},
            at_once={"d": 4},
            bounds=command_limits("valves", "valves"),
            clock=clock,
        )
        self.execute, self.levels_of_commands = commands.execute, commands.levels

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self.polling.run())
            group.create_task(self.connection.keep_open(self.listen, lost=self.lost))

    async def read(self, layout: Layout) -> Reading:
        client = self.connection.client
        return Reading(values=tuple([await client.read(point.tag) for point in layout.points]))

    async def listen(self, client: Client) -> None:
        self.polling.read_now()
        self.polling.cancel_loss(self.events)
        self.report_value(await client.read("valve"), BatchCause.INTEGRITY)
        async for _name, value in client.subscribe():
            self.report_value(value, BatchCause.EVENT)

    def report_value(self, value: float, cause: BatchCause) -> None:
        times = {"received_ns": self.clock.wall_ns(), "monotonic_ns": self.clock.monotonic_ns()}
        self.events.begin(cause, **times)
        self.events.add([0], values=[value], quality=[q.GOOD], native=[0], times=[None], doubts=[q.GOOD])
        for batch in self.events.batches(**times):
            self.sink.put(batch)

    def lost(self) -> None:
        self.polling.lose(self.events)

    async def operate(self, command: Command, target: str, selection: None) -> CommandResult | None:
        assert isinstance(command.value, float)
        await self.connection.client.write(target, command.value)
        return None

    def read_back(self, target: str, value: Value) -> ReadBack | None:
        return ReadBack(watches=self.events.watches, column=0, expected=value, within_ns=S, ask=lambda: None)

    def report(self, now_ns: int) -> LinkReport:
        return self.polling.report(self.connection)

    def levels(self) -> tuple[QueueLevel, ...]:
        return self.levels_of_commands()

    def offline_reason(self, device: str) -> str:
        return "" if self.connection.state is LinkState.UP else self.connection.reason_down


# --- tests --------------------------------------------------------------------------------------------------


def layout(tag: str) -> Layout:
    return Layout(device="d", scan="", points=[Point(device="d", tag=tag, type=ValueType.FLOAT)])


Script = Callable[[ValveDriver, LibraryDevice, RecordingSink], Awaitable[None]]


def run_script(script: Script) -> None:
    async def main() -> None:
        plant, sink = LibraryDevice(), RecordingSink()
        driver = ValveDriver(plant, layout("level"), layout("valve"), sink=sink, clock=LoopClock())
        assert isinstance(driver, LinkDriver)
        task = asyncio.get_running_loop().create_task(driver.run())
        await script(driver, plant, sink)
        task.cancel()
        await asyncio.wait([task])
        assert not plant.clients, "it takes leave"
        assert driver.connection.state is LinkState.DOWN

    run(main())


GOOD: Mapping[str, tuple[Value, str]] = {"d/level": (4.0, "good"), "d/valve": (0.0, "good")}


def test_values_are_polled_subscribed_and_written() -> None:
    async def script(driver: ValveDriver, plant: LibraryDevice, shown: RecordingSink) -> None:
        await until(lambda: shown.points == GOOD)
        (client,) = plant.clients
        client.changes.put_nowait(("valve", 0.5))
        await until(lambda: shown.points["d/valve"] == (0.5, "good"))
        assert (shown.batches[-1].kind, shown.batches[-1].cause) == (BatchKind.EVENT, BatchCause.EVENT)
        command = Command(
            id="c", device="d", tag="valve", value=1.0, issuer="test", received_ns=0,
            deadline_monotonic_ns=now_ns() + S,
        )  # fmt: skip
        running = asyncio.get_running_loop().create_task(driver.execute(command, lambda: None))
        await until(lambda: plant.values["valve"] == 1.0)
        client.changes.put_nowait(("valve", 1.0))
        assert (await running).outcome is Outcome.VERIFIED
        report = driver.report(now_ns())
        assert (report.state, report.reason, report.connects) == (LinkState.UP, "", 1)
        assert [device.state for device in report.devices] == ["ok"]

    run_script(script)


def test_lost_connection_is_reported_once_and_reopened(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)

    async def script(driver: ValveDriver, plant: LibraryDevice, shown: RecordingSink) -> None:
        await until(lambda: shown.points == GOOD)
        plant.cut()
        await asyncio.sleep(60 + CLOSE_TIMEOUT_S)
        assert {text for _value, text in shown.points.values()} == {"bad/comm-lost"}
        assert [len(shown.for_tag(tag)) for tag in ("level", "valve")] == [2, 2], "reported once"
        assert "refused" in driver.offline_reason("d")
        report = driver.report(now_ns())
        assert report.state is not LinkState.UP
        assert [device.state for device in report.devices] == ["demoted"]
        plant.is_reachable = True
        await until(lambda: shown.points == GOOD)
        assert driver.report(now_ns()).connects == 2

    run_script(script)
    logged = [record.message for record in caplog.records]
    assert logged == [
        "link is up",
        "link is down, reconnecting",
        "link is still down, for a different reason",  # it was cut, and is now refused
        "link is up again",
    ]


def test_dropped_connection_and_connect_timeout_are_reported() -> None:
    async def script(driver: ValveDriver, plant: LibraryDevice, shown: RecordingSink) -> None:
        await until(lambda: shown.points == GOOD)
        plant.is_slow = True
        driver.connection.drop("the device stopped responding")
        await asyncio.sleep(0.1)
        assert driver.offline_reason("d") == "the device stopped responding"
        await asyncio.sleep(10)
        assert driver.offline_reason("d") == "no connection within 5 s"

    run_script(script)


def test_shutdown_is_not_reported_as_a_loss() -> None:
    async def main() -> None:
        lost: list[int] = []
        connection = ClientConnection("line", "plant", lambda: connected(LibraryDevice()), clock=LoopClock())
        task = asyncio.create_task(connection.keep_open(lost=lambda: lost.append(now_ns())))
        await until(lambda: connection.state is LinkState.UP)
        connection.drop("mute")
        await until(lambda: connection.traffic.connects == 2)
        assert len(lost) == 1
        task.cancel()
        await asyncio.wait([task])
        assert len(lost) == 1, "cancellation is not reported as a lost connection"

    run(main())


@pytest.mark.parametrize("is_grouped", [False, True])
def test_only_declared_exceptions_count_as_connection_loss(*, is_grouped: bool) -> None:
    """Any other exception ends the driver, whose task is then restarted with the traceback in the log."""
    raised: list[Exception] = [ValveError("reset"), ValueError("found -1")]

    async def work(_client: Client) -> None:
        error = raised.pop(0)
        raise ExceptionGroup("tasks", [error, ValveError("too")]) if is_grouped else error

    async def main() -> None:
        connection = ClientConnection(
            "line", "plant", lambda: connected(LibraryDevice()), clock=LoopClock(), losses=(ValveError,)
        )
        with pytest.raises(ExceptionGroup if is_grouped else ValueError):
            await connection.keep_open(work)
        assert connection.reason_down == "found -1"
        assert connection.traffic.connects == 2

    run(main())


@pytest.mark.parametrize("is_there", [True, False])
def test_link_stops_even_if_the_library_swallows_the_cancellation(is_there: bool) -> None:
    @asynccontextmanager
    async def careless() -> AsyncIterator[None]:
        try:
            await asyncio.sleep(2)
        except asyncio.CancelledError:
            if not is_there:
                raise ConnectionRefusedError(111, "refused") from None
        yield

    async def main() -> None:
        task = asyncio.create_task(ClientConnection("line", "plant", careless, clock=LoopClock()).keep_open())
        await asyncio.sleep(1)
        task.cancel()
        await asyncio.wait([task], timeout=60)
        assert task.cancelled()

    run(main())


@pytest.mark.parametrize("where", ["connect", "work"])
def test_link_survives_a_spurious_cancellation_from_the_library(where: str) -> None:
    steps = []

    async def step(name: str) -> None:
        steps.append(name)
        if name == where and steps.count(name) == 1:
            raise asyncio.CancelledError  # as when it awaits a request that it has cancelled

    @asynccontextmanager
    async def connect() -> AsyncIterator[None]:
        await step("connect")
        yield

    async def work(_client: None) -> None:
        await step("work")
        await asyncio.sleep(3600)

    async def main() -> None:
        connection = ClientConnection("line", "plant", connect, clock=LoopClock())
        task = asyncio.create_task(connection.keep_open(work))
        await asyncio.sleep(60)
        assert (steps.count("connect"), connection.state) == (2, LinkState.UP)
        task.cancel()

    run(main())
