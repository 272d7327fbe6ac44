"""Select before operate: a selection is for one issuer and one value, expires, and is never left dangling."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
import pytest

from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Value
from gateway.pipeline.commands.selections import CANCEL_S, SELECTION_NS, SELECTIONS_MAX
from gateway.pipeline.flow.conversion.scaled_target import ScaledTarget
from gateway.pipeline.translate.commands.command import ParsedCommand
from tests.pipeline.commands.gatekeeper_rig import DIRECTORY, SECOND, GatekeeperRig, LoopClock, Route
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run


class Selecting(Route):
    """A fake device that supports select before operate."""

    def __init__(self) -> None:
        super().__init__(Outcome.SENT)
        self.answer = Outcome.ACCEPTED
        self.selected: list[tuple[str, Value]] = []
        self.cancelled: list[str] = []
        self.is_unresponsive = False

    async def select(self, command: Command) -> CommandResult:
        self.selected.append((command.id, command.value))
        if self.fault is not None:
            raise self.fault
        return CommandResult(id="its own", outcome=self.answer, reason="as it is")

    async def cancel(self, selection: str) -> None:
        self.cancelled.append(selection)
        if self.is_unresponsive:
            await asyncio.Event().wait()


class SelectionRig(GatekeeperRig):
    """A gatekeeper with a device that supports select before operate."""

    route: Selecting

    def __init__(self) -> None:
        super().__init__(clock=LoopClock())
        self.route = Selecting()

    async def select(self, tag: str = "sp", value: Value = 5.0, *, issuer: str = "hmi") -> CommandResult:
        return await self.gatekeeper.select(parsed_command(tag, value), self.route, issuer=issuer)

    async def operate(
        self, selection: str, tag: str = "sp", value: Value = 5.0, *, issuer: str = "hmi", **options: Any
    ) -> CommandResult:
        command = self.command(
            tag, value, id=f"op-{len(self.route.seen)}-{value!r}", issuer=issuer, selection=selection,
            **{"deadline_monotonic_ns": self.clock.monotonic_ns() + SECOND} | options,
        )  # fmt: skip
        return await self.execute(command)

    def lines(self, series: str = "commands") -> list[dict[str, Any]]:
        """Return the decoded records of an audit file."""
        data = self.disk.entries[DIRECTORY / f"{series}-000001.jsonl"].content
        return [msgspec.json.decode(line) for line in data.splitlines()]


def parsed_command(tag: str, value: Value) -> ParsedCommand:
    return ParsedCommand(
        device="p1", tag=tag, value=value, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
    )


def run_script(script: Callable[[SelectionRig], Awaitable[None]]) -> SelectionRig:
    async def main() -> SelectionRig:
        plant = SelectionRig()
        await script(plant)
        return plant

    return run(main())


def test_select_then_operate_once_and_every_step_is_in_the_audit_file() -> None:
    async def script(plant: SelectionRig) -> None:
        selected = await plant.select()
        assert selected.outcome is Outcome.ACCEPTED
        assert plant.route.selected == [(selected.id, 5.0)]
        assert (await plant.operate(selected.id)).outcome is Outcome.SENT
        assert [command.selection for command in plant.route.seen] == [selected.id]
        repeated = await plant.operate(selected.id)
        assert repeated.outcome is Outcome.REJECTED
        assert (
            repeated.reason
            == f"no selection {selected.id} of p1/sp: it was used, was cancelled or has expired"
        )
        steps = [(record.get("step", ""), record["id"], record["outcome"]) for record in plant.lines()]
        assert steps == [
            ("select", selected.id, "accepted"),
            ("", "op-0-5.0", "accepted"),
            ("", "op-0-5.0", "sent"),
        ]
        assert plant.lines()[1]["selection"] == selected.id

    run_script(script)


def test_selection_is_bound_to_its_issuer_and_value() -> None:
    async def script(plant: SelectionRig) -> None:
        selected = await plant.select()
        assert (await plant.select(issuer="other")).reason == "p1/sp is selected by hmi"
        assert (await plant.select()).reason == "p1/sp is selected by hmi"
        assert (await plant.operate("", issuer="other")).reason == "p1/sp is selected by hmi"
        assert (await plant.operate(selected.id, issuer="other")).reason == "p1/sp is selected by hmi"
        assert (await plant.operate(selected.id, value=6.0)).reason == "p1/sp was selected for 5.0, found 6.0"
        assert not plant.route.seen
        assert (await plant.operate("", "level", 1)).outcome is Outcome.SENT  # another point is free
        assert (await plant.operate(selected.id)).outcome is Outcome.SENT

    run_script(script)


def test_selection_is_validated_like_a_command_and_its_rejection_is_audited() -> None:
    async def script(plant: SelectionRig) -> None:
        assert (
            await plant.select("pv", 1)
        ).reason == "p1/pv is read-only: it has no `write:` in the configuration"
        assert "above 2000" in (await plant.select(value=2500.0)).reason
        plant.offline = "no answer"
        assert (await plant.select()).reason == "p1 is offline: no answer"
        assert not plant.route.selected

    plant = run_script(script)
    assert [line["step"] for line in plant.lines("refused")] == ["select"] * 3


def test_unused_selection_expires_and_is_cancelled_at_the_device() -> None:
    async def script(plant: SelectionRig) -> None:
        selected = await plant.select()
        began_ns = plant.clock.monotonic_ns()
        await plant.gatekeeper.watch_selection(selected.id)
        assert plant.clock.monotonic_ns() - began_ns == SELECTION_NS
        assert plant.route.cancelled == [selected.id]
        assert plant.lines()[-1]["reason"] == "not operated within 30 s"
        assert plant.lines()[-1]["step"] == "cancel"
        assert (await plant.operate(selected.id)).outcome is Outcome.REJECTED
        assert (await plant.select(issuer="other")).outcome is Outcome.ACCEPTED

    run_script(script)


def test_the_watch_ends_with_the_operate_and_cancels_nothing() -> None:
    async def script(plant: SelectionRig) -> None:
        selected = await plant.select()
        watch = asyncio.ensure_future(plant.gatekeeper.watch_selection(selected.id))
        await asyncio.sleep(1)
        await plant.operate(selected.id)
        began_ns = plant.clock.monotonic_ns()
        await watch
        assert plant.clock.monotonic_ns() == began_ns
        assert not plant.route.cancelled

    run_script(script)


def test_cancel_reaches_the_device_and_is_idempotent() -> None:
    async def script(plant: SelectionRig) -> None:
        selected = await plant.select()
        plant.route.is_unresponsive = True
        began_ns = plant.clock.monotonic_ns()
        await plant.gatekeeper.cancel(selected.id)
        # an unresponsive device delays it only until the timeout
        assert plant.clock.monotonic_ns() - began_ns == CANCEL_S * SECOND
        await plant.gatekeeper.cancel(selected.id)
        assert plant.route.cancelled == [selected.id]
        assert (await plant.operate(selected.id)).outcome is Outcome.REJECTED

    run_script(script)


@pytest.mark.parametrize(
    ("answer", "cancelled"), [(Outcome.REJECTED, 0), (Outcome.EXPIRED, 0), (Outcome.UNKNOWN, 1)]
)
def test_selection_fails_unless_the_device_confirms_it(answer: Outcome, cancelled: int) -> None:
    async def script(plant: SelectionRig) -> None:
        plant.route.answer = answer
        result = await plant.select()
        assert (result.outcome, result.reason) == (answer, "as it is")
        assert len(plant.route.cancelled) == cancelled  # after an unknown outcome, the device may be selected
        assert plant.lines()[-1]["outcome"] == answer.value
        assert (await plant.operate("")).outcome is Outcome.SENT

    run_script(script)


def test_a_route_that_fails_selects_nothing() -> None:
    async def script(plant: SelectionRig) -> None:
        plant.route.fault = RuntimeError("boom")
        result = await plant.select()
        assert (result.outcome, result.reason) == (Outcome.UNKNOWN, "driver error: RuntimeError: boom")
        plant.route.fault = None
        assert (await plant.select()).outcome is Outcome.ACCEPTED

    run_script(script)


def test_selection_is_kept_in_the_gateway_if_the_device_cannot_select() -> None:
    async def script(plant: SelectionRig) -> None:
        direct_route = Route(Outcome.SENT)
        selected = await plant.gatekeeper.select(parsed_command("sp", 5.0), direct_route, issuer="hmi")
        assert selected.outcome is Outcome.ACCEPTED
        assert (await plant.operate("", issuer="other")).reason == "p1/sp is selected by hmi"
        assert (await plant.operate(selected.id)).outcome is Outcome.SENT

    run_script(script)


def test_an_operate_that_is_never_sent_leaves_no_selection_behind() -> None:
    async def script(plant: SelectionRig) -> None:
        selected = await plant.select()
        plant.disk.sync_error = errno.EIO
        result = await plant.operate(selected.id)
        assert "cannot be audited" in result.reason
        assert plant.route.cancelled == [selected.id]
        assert not plant.route.seen

    run_script(script)


def test_selection_is_not_recovered_as_an_interrupted_command() -> None:
    async def script(plant: SelectionRig) -> None:
        await plant.select()
        opened = plant.audit.open(0)
        assert opened.taken == []

    run_script(script)


@reaches("gateway.pipeline.commands.selections.SELECTIONS_MAX")
def test_number_of_selections_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    assert SELECTIONS_MAX == 64
    monkeypatch.setattr("gateway.pipeline.commands.selections.SELECTIONS_MAX", 1)

    async def script(plant: SelectionRig) -> None:
        assert (await plant.select()).outcome is Outcome.ACCEPTED
        rejected = await plant.select("level", 1)
        assert rejected.reason == "64 tags are already selected"
        level = plant.gatekeeper.levels()[-1]
        assert (level.depth, level.lost) == (1, 1)

    run_script(script)


def test_selected_value_is_converted_for_a_tag_with_an_expression() -> None:
    async def script(plant: SelectionRig) -> None:
        scaled = ScaledTarget(plant.route, {"p1/sp": lambda _value: 50.0}, {})
        selected = await plant.gatekeeper.select(parsed_command("sp", 5.0), scaled, issuer="hmi")
        assert plant.route.selected == [(selected.id, 50.0)]
        await plant.gatekeeper.cancel(selected.id)
        assert plant.route.cancelled == [selected.id]

    run_script(script)


def test_another_issuer_cannot_operate_a_selection_whose_id_it_knows() -> None:
    async def script(plant: SelectionRig) -> None:
        selected = await plant.select()
        result = await plant.operate(selected.id, issuer="other")
        assert (result.outcome, result.reason) == (Outcome.REJECTED, "p1/sp is selected by hmi")
        assert not plant.route.seen
        assert (await plant.operate(selected.id)).outcome is Outcome.SENT

    run_script(script)
