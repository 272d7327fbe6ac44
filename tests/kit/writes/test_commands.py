"""The command handling that all drivers share, tested with a scripted device."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import msgspec
import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause
from gateway.core.command import Action, Command, CommandResult, Operation, Outcome, RejectionCause
from gateway.core.pair.late_inhibition import INHIBITION
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.ports import CommandTarget, SelectTarget, ValidatingTarget
from gateway.kit.event_batcher import EventBatcher
from gateway.kit.writes.commands import SELECTIONS_MAX, CommandExecutor, DeviceCommands, command_limits
from gateway.kit.writes.read_back import ReadBack
from tests.aio.memory import LoopClock
from tests.support.virtual_time import now_ns, run

S = 10**9
BOUNDS = command_limits("test", "devices")
Target = str  # how a tag is written: "direct", "selected" or "read back"


class Device(DeviceCommands[Target, int]):
    """A device that takes one second per operation and numbers its selections."""

    def __init__(self) -> None:
        layout = Layout(device="d", scan="", points=[Point(device="d", tag="t", type=ValueType.FLOAT)])
        self.batcher = EventBatcher(layout)
        self.done: list[tuple[object, ...]] = []
        self.refusal = ""
        self.shows: Value = None  # the value returned when it is read

    def check_value(self, target: Target, value: Value) -> str:
        return "found text" if isinstance(value, str) else ""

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

    def discard_selection(self, target: Target, selection: int) -> None:
        self.done.append(("forget", selection))

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        if target != "read back":
            return None
        return ReadBack(
            watches=self.batcher.watches, column=0, expected=value, within_ns=4 * S, ask=self._read
        )

    def _read(self) -> None:
        self.done.append(("read",))
        self.report(self.shows)

    def report(self, value: Value) -> None:
        """Report a value from the device."""
        self.batcher.begin(BatchCause.EVENT, received_ns=0, monotonic_ns=0)
        self.batcher.add([0], values=[value], quality=[q.GOOD], native=[0], times=[None], doubts=[q.GOOD])
        self.batcher.batches(received_ns=0, monotonic_ns=0)


Executor = CommandExecutor[Target, int]


def run_script(script: Callable[[Executor, Device], Awaitable[None]], *, at_once: int = 2) -> None:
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


def noop() -> None:
    """A callback that does nothing."""


def test_executor_implements_the_driver_protocols() -> None:
    async def script(executor: Executor, _device: Device) -> None:
        assert isinstance(executor, ValidatingTarget)
        assert isinstance(executor, SelectTarget)
        target: CommandTarget = executor
        assert (await target.execute(command("a"), noop)).outcome is Outcome.SENT
        assert executor.validate_command(command("a", "x")) == "found text"
        assert not executor.validate_command(command("nothing", "x"))

    run_script(script)


@pytest.mark.parametrize(
    ("tag", "value", "reason", "cause"),
    [
        ("nothing", 1.0, "d/nothing is not writable", RejectionCause.NOT_WRITABLE),
        ("a", "x", "found text", RejectionCause.VALUE),
    ],
)
def test_invalid_command_is_never_sent(tag: str, value: Value, reason: str, cause: RejectionCause) -> None:
    async def script(executor: Executor, device: Device) -> None:
        for result in (
            await executor.execute(command(tag, value), noop),
            await executor.select(command(tag, value)),
        ):
            assert (result.outcome, result.reason, result.cause) == (Outcome.REJECTED, reason, cause)
        assert not device.done

    run_script(script)


def test_a_point_is_selected_and_then_operated() -> None:
    async def script(executor: Executor, device: Device) -> None:
        assert (await executor.execute(command("s"), noop)).outcome is Outcome.SENT
        assert device.done == [("select", 1.0), ("operate", 1.0, 1)]
        device.refusal = "busy"
        rejected = await executor.execute(command("s"), noop)
        assert (rejected.outcome, rejected.reason) == (Outcome.REJECTED, "select failed: busy")
        assert len(device.done) == 2, "nothing is operated behind a selection that failed"

    run_script(script)


def test_remote_selection_is_valid_once_and_only_for_its_value() -> None:
    async def script(executor: Executor, device: Device) -> None:
        assert (await executor.select(command("s", name="one"))).outcome is Outcome.ACCEPTED
        assert (await executor.execute(command("s", selection="one"), noop)).outcome is Outcome.SENT
        assert device.done == [("select", 1.0), ("operate", 1.0, 1)]
        await executor.select(command("s", name="two"))
        for late in (command("s", selection="one"), command("s", 2.0, selection="two")):
            rejected = await executor.execute(late, noop)
            assert rejected.cause is RejectionCause.NOT_SELECTED
            assert rejected.reason == "the device no longer has this selection"
        await executor.select(command("s", name="three"))
        await executor.cancel("three")
        await executor.cancel("three")
        assert device.done[-1] == ("forget", 4)
        await executor.select(command("a", name="four"))
        assert (await executor.execute(command("a", selection="four"), noop)).outcome is Outcome.SENT

    run_script(script)


def test_oldest_selection_is_discarded_at_the_limit() -> None:
    async def script(executor: Executor, device: Device) -> None:
        for number in range(SELECTIONS_MAX + 1):
            await executor.select(command("s", name=str(number)))
        assert device.done[-1] == ("forget", 1)
        _, selections = executor.levels()
        assert (selections.depth, selections.limit, selections.lost) == (SELECTIONS_MAX, SELECTIONS_MAX, 1)
        executor.discard_selections()
        assert executor.levels()[1].depth == 0

    run_script(script)


def test_command_over_the_limit_waits_or_is_rejected() -> None:
    async def script(executor: Executor, _device: Device) -> None:
        loop = asyncio.get_running_loop()
        first = loop.create_task(executor.execute(command("s"), noop))
        await asyncio.sleep(0.5)
        rejected = await executor.execute(command("s"), noop)
        assert (rejected.outcome, rejected.cause) == (Outcome.REJECTED, RejectionCause.BUSY)
        late = await executor.execute(command("a", within_s=1), noop)
        assert late.outcome is Outcome.EXPIRED
        assert late.reason.endswith("expected at most 1 (set at_once on the device)")
        assert (await executor.execute(command("a"), noop)).outcome is Outcome.SENT
        assert (await first).outcome is Outcome.SENT
        commands, _ = executor.levels()
        assert (commands.depth, commands.limit, commands.lost) == (0, 1, 1)

    run_script(script, at_once=1)


def test_command_is_verified_by_read_back() -> None:
    sent: list[int] = []

    async def script(executor: Executor, device: Device) -> None:
        device.shows = 42.1000001  # rounded to 32 bits
        result = await executor.execute(command("r", 42.1), lambda: sent.append(now_ns()))
        assert (result.outcome, result.value, len(sent)) == (Outcome.VERIFIED, device.shows, 1)
        device.shows = 7.0
        result = await executor.execute(command("r", 43.0), noop)
        assert result.outcome is Outcome.UNKNOWN
        assert result.reason == "confirmed by the device, but 43.0 was not read back in time"
        assert device.done.count(("read",)) == 3
        task = asyncio.get_running_loop().create_task(executor.execute(command("r", 44.0), noop))
        await asyncio.sleep(0.5)
        device.report(44.0)  # before the device confirms
        assert (await task).outcome is Outcome.VERIFIED
        device.refusal = "no"
        assert (await executor.execute(command("r", 44.0), noop)).reason == "no"
        assert not device.batcher.watches, "no watch is left"

    run_script(script)


def test_waiting_switches_keep_their_order_and_obey_a_late_inhibit() -> None:
    async def script(executor: Executor, device: Device) -> None:
        executor.set_targets({("d", tag): "direct" for tag in "abc"}, {"d": 1})
        inhibited: dict[str, str] = {}
        INHIBITION.set(lambda target: inhibited.get(target, ""))
        results = asyncio.gather(*[executor.execute(command(tag, tag == "a"), noop) for tag in "abc"])
        await asyncio.sleep(0.5)
        inhibited["d/b"] = "inhibited by anna"
        pulse = msgspec.structs.replace(command("c", True), action=Action(Operation.PULSE))
        assert (await executor.execute(pulse, noop)).cause is RejectionCause.BUSY
        assert [result.cause for result in await results] == [None, RejectionCause.INHIBITED, None]
        assert device.done == [("operate", True, None), ("operate", False, None)]
        assert executor.levels()[0].depth == 0

    run_script(script, at_once=1)


def test_an_inhibit_during_the_select_cancels_the_selection() -> None:
    async def script(executor: Executor, device: Device) -> None:
        INHIBITION.set(lambda _target: "inhibited by anna" if device.done else "")
        assert (await executor.execute(command("s"), noop)).cause is RejectionCause.INHIBITED
        assert device.done == [("select", 1.0), ("forget", 1)]

    run_script(script)
