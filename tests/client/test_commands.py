"""What every driver does with a command, in front of a device that a test scripts."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from gateway.client.commands import SELECTIONS_MAX, CommandExecutor, DeviceCommands, command_bounds
from gateway.client.event_batcher import EventBatcher
from gateway.client.read_back import ReadBack
from gateway.core import quality as q
from gateway.core.batch import Cause
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.ports import CommandTarget, JudgingTarget, SelectTarget
from tests.aio.memory import LoopClock
from tests.virtual_time import now_ns, run

S = 10**9
BOUNDS = command_bounds("test", "devices")
Target = str  # what a tag is written by: "direct", "selected", "read back"


class Device(DeviceCommands[Target, int]):
    """Takes a second for each thing. Selections are numbered."""

    def __init__(self) -> None:
        layout = Layout(device="d", scan="", points=[Point(device="d", tag="t", type=ValueType.FLOAT)])
        self.batcher = EventBatcher(layout)
        self.done: list[tuple[object, ...]] = []
        self.refusal = ""
        self.shows: Value = None  # what it answers when it is read

    def objection(self, target: Target, value: Value) -> str:
        return "found text" if isinstance(value, str) else ""

    def waits(self, target: Target) -> bool:
        return target == "direct"

    def needs_selection(self, target: Target) -> bool:
        return target == "selected"

    async def select(self, command: Command, target: Target) -> int | CommandResult | None:
        if target == "direct":
            return None
        await asyncio.sleep(1)
        if self.refusal:
            return command.result(Outcome.UNKNOWN, self.refusal)
        self.done.append(("select", command.value))
        return len(self.done)

    async def operate(self, command: Command, target: Target, selection: int | None) -> CommandResult | None:
        await asyncio.sleep(1)
        self.done.append(("operate", command.value, selection))
        return command.result(Outcome.REJECTED, self.refusal) if self.refusal else None

    def forget(self, target: Target, selection: int) -> None:
        self.done.append(("forget", selection))

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        if target != "read back":
            return None
        return ReadBack(
            watches=self.batcher.watches, column=0, expected=value, within_ns=4 * S, ask=self._say
        )

    def _say(self) -> None:
        self.done.append(("read",))
        self.report(self.shows)

    def report(self, value: Value) -> None:
        """It shows this."""
        self.batcher.begin(Cause.EVENT, received_ns=0, monotonic_ns=0)
        self.batcher.add([0], values=[value], quality=[q.GOOD], native=[0], times=[None], doubts=[q.GOOD])
        self.batcher.batches(received_ns=0, monotonic_ns=0)


Executor = CommandExecutor[Target, int]


def driven(script: Callable[[Executor, Device], Awaitable[None]], *, at_once: int = 2) -> None:
    async def main() -> None:
        device = Device()
        executor = CommandExecutor(
            device, {("d", "a"): "direct", ("d", "s"): "selected", ("d", "r"): "read back"},
            at_once={"d": at_once}, bounds=BOUNDS, clock=LoopClock(), setting="at_once",
        )  # fmt: skip
        await script(executor, device)

    run(main())


def command(
    tag: str, value: Value = 1.0, *, name: str = "c", selection: str = "", within_s: int = 60
) -> Command:
    return Command(
        id=name, device="d", tag=tag, value=value, issuer="test", received_ns=0, selection=selection,
        deadline_monotonic_ns=now_ns() + within_s * S,
    )  # fmt: skip


def nothing() -> None:
    """Nobody waits for it."""


def test_it_is_what_the_gateway_asks_of_a_driver() -> None:
    async def script(executor: Executor, _device: Device) -> None:
        assert isinstance(executor, JudgingTarget)
        assert isinstance(executor, SelectTarget)
        target: CommandTarget = executor
        assert (await target.execute(command("a"), nothing)).outcome is Outcome.SENT
        assert executor.value_objection(command("a", "x")) == "found text"
        assert not executor.value_objection(command("nothing", "x"))

    driven(script)


@pytest.mark.parametrize(
    ("tag", "value", "reason", "cause"),
    [
        ("nothing", 1.0, "d/nothing cannot be written", RefusalCause.NOT_WRITABLE),
        ("a", "x", "found text", RefusalCause.VALUE),
    ],
)
def test_what_cannot_be_written_is_never_sent(
    tag: str, value: Value, reason: str, cause: RefusalCause
) -> None:
    async def script(executor: Executor, device: Device) -> None:
        for result in (
            await executor.execute(command(tag, value), nothing),
            await executor.select(command(tag, value)),
        ):
            assert (result.outcome, result.reason, result.cause) == (Outcome.REJECTED, reason, cause)
        assert not device.done

    driven(script)


def test_a_point_is_selected_and_then_operated() -> None:
    async def script(executor: Executor, device: Device) -> None:
        assert (await executor.execute(command("s"), nothing)).outcome is Outcome.SENT
        assert device.done == [("select", 1.0), ("operate", 1.0, 1)]
        device.refusal = "busy"
        refused = await executor.execute(command("s"), nothing)
        assert (refused.outcome, refused.reason) == (Outcome.REJECTED, "selecting it: busy")
        assert len(device.done) == 2, "nothing is operated behind a selection that failed"

    driven(script)


def test_a_selection_from_afar_is_used_once_and_for_its_own_value() -> None:
    async def script(executor: Executor, device: Device) -> None:
        assert (await executor.select(command("s", name="one"))).outcome is Outcome.ACCEPTED
        assert (await executor.execute(command("s", selection="one"), nothing)).outcome is Outcome.SENT
        assert device.done == [("select", 1.0), ("operate", 1.0, 1)]
        await executor.select(command("s", name="two"))
        for late in (command("s", selection="one"), command("s", 2.0, selection="two")):
            refused = await executor.execute(late, nothing)
            assert refused.cause is RefusalCause.NOT_SELECTED
            assert refused.reason == "the device holds no such selection any more"
        await executor.select(command("s", name="three"))
        await executor.cancel("three")
        await executor.cancel("three")
        assert device.done[-1] == ("forget", 4)
        await executor.select(command("a", name="four"))
        assert (await executor.execute(command("a", selection="four"), nothing)).outcome is Outcome.SENT

    driven(script)


def test_the_oldest_of_too_many_selections_is_forgotten() -> None:
    async def script(executor: Executor, device: Device) -> None:
        for number in range(SELECTIONS_MAX + 1):
            await executor.select(command("s", name=str(number)))
        assert device.done[-1] == ("forget", 1)
        _, selections = executor.levels()
        assert (selections.depth, selections.limit, selections.lost) == (SELECTIONS_MAX, SELECTIONS_MAX, 1)
        executor.forget_selections()
        assert executor.levels()[1].depth == 0

    driven(script)


def test_one_too_many_waits_or_is_refused() -> None:
    async def script(executor: Executor, _device: Device) -> None:
        loop = asyncio.get_running_loop()
        first = loop.create_task(executor.execute(command("s"), nothing))
        await asyncio.sleep(0.5)
        refused = await executor.execute(command("s"), nothing)
        assert (refused.outcome, refused.cause) == (Outcome.REJECTED, RefusalCause.BUSY)
        late = await executor.execute(command("a", within_s=1), nothing)
        assert late.outcome is Outcome.EXPIRED
        assert late.reason.endswith("expected 1 at most (at_once at the device)")
        assert (await executor.execute(command("a"), nothing)).outcome is Outcome.SENT
        assert (await first).outcome is Outcome.SENT
        commands, _ = executor.levels()
        assert (commands.depth, commands.limit, commands.lost) == (0, 1, 1)

    driven(script, at_once=1)


def test_a_command_is_verified_by_what_the_point_shows() -> None:
    sent: list[int] = []

    async def script(executor: Executor, device: Device) -> None:
        device.shows = 42.1000001  # through 32 bits
        result = await executor.execute(command("r", 42.1), lambda: sent.append(now_ns()))
        assert (result.outcome, result.value, len(sent)) == (Outcome.VERIFIED, device.shows, 1)
        device.shows = 7.0
        result = await executor.execute(command("r", 43.0), nothing)
        assert result.outcome is Outcome.UNKNOWN
        assert result.reason == "confirmed by the device, but it did not show 43.0 in time"
        assert device.done.count(("read",)) == 3
        task = asyncio.get_running_loop().create_task(executor.execute(command("r", 44.0), nothing))
        await asyncio.sleep(0.5)
        device.report(44.0)  # before it confirms
        assert (await task).outcome is Outcome.VERIFIED
        device.refusal = "no"
        assert (await executor.execute(command("r", 44.0), nothing)).reason == "no"
        assert not device.batcher.watches, "nobody listens any more"

    driven(script)
