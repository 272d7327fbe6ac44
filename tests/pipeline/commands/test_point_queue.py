"""Set-points for one point go out in order, or the newest wins; what switches never waits."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
import pytest

from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.point import Point, Value, ValueType
from gateway.pipeline.commands.audit import NEVER_SENT
from gateway.pipeline.commands.judgement import Queue, Writable
from gateway.pipeline.commands.point_queue import WAITING_MAX
from gateway.pipeline.translate.command import ParsedCommand
from tests.declared_limits import reaches
from tests.pipeline.commands.gatekeeper_rig import DIRECTORY, SECOND, LoopClock, Site
from tests.virtual_time import run


class SlowPlant(Site):
    """Its device takes a second for each command."""

    def __init__(self, **given: Any) -> None:
        super().__init__(clock=LoopClock(), **given)
        self.written: list[Value] = []
        self.answers: list[CommandResult] = []
        self.room = 1000.0
        self.configure()
        self.route.execute = self.write  # type: ignore[method-assign]  # a device that takes its time
        self.route.value_objection = self.value_objection  # type: ignore[attr-defined]  # and knows its limits

    def configure(self, **changes: Any) -> None:
        queues = {"every": Queue.EVERY, "latest": Queue.LATEST, "switch": Queue.NEVER}
        self.gatekeeper.use_points(
            {
                f"p1/{tag}": Writable(
                    point=Point(device="p1", tag=tag, type=ValueType.FLOAT, writable=True),
                    **{"queue": queue} | changes,
                )
                for tag, queue in queues.items()
            }
        )

    def value_objection(self, command: Command) -> str:
        return "" if command.value <= self.room else "found too much"  # type: ignore[operator]  # numbers here

    async def write(self, command: Command, _on_sent: Callable[[], None]) -> CommandResult:
        self.written.append(command.value)
        await asyncio.sleep(1)
        return command.result(Outcome.SENT)

    async def ask(self, tag: str, value: float, within_s: float = 10, **given: Any) -> CommandResult:
        deadline_ns = self.clock.monotonic_ns() + round(within_s * SECOND)
        command = self.command(tag, value, id=f"{value:g}", deadline_monotonic_ns=deadline_ns, **given)
        return await self.gatekeeper.execute(command, self.route, self.answers.append)

    async def carry(self, tag: str, value: float) -> CommandResult:
        said = ParsedCommand(
            device="p1", tag=tag, value=value, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
        )
        return await self.gatekeeper.execute_automatic(said, self.route, issuer="bridge:a/b")

    def lines(self) -> list[tuple[str, str, str]]:
        content = bytes(self.disk.entries[DIRECTORY / "commands-000001.jsonl"].content)
        said = [msgspec.json.decode(line) for line in content.splitlines()]
        return [(one["id"], one["outcome"], one.get("reason", "")) for one in said]


def played(script: Callable[[SlowPlant], Awaitable[None]]) -> SlowPlant:
    async def main() -> SlowPlant:
        plant = SlowPlant()
        await script(plant)
        levels = {level.bound.noun: level.depth for level in plant.gatekeeper.levels()}
        assert (levels["command_running"], levels["command_waiting"]) == (0, 0)
        return plant

    return run(main())


def test_every_set_point_goes_out_in_order_with_its_own_lines_in_the_audit_file() -> None:
    async def script(plant: SlowPlant) -> None:
        results = await asyncio.gather(*(plant.ask("every", value) for value in (20, 21, 22)))
        assert [(one.id, one.outcome) for one in results] == [
            ("20", Outcome.SENT), ("21", Outcome.SENT), ("22", Outcome.SENT),
        ]  # fmt: skip

    plant = played(script)
    assert plant.written == [20, 21, 22]
    assert [(one.id, one.outcome, one.reason) for one in plant.answers] == [
        ("20", Outcome.ACCEPTED, ""),
        ("21", Outcome.ACCEPTED, "waits for the command 20"),
        ("22", Outcome.ACCEPTED, "waits for the command 21"),
    ]
    assert [line for line in plant.lines() if line[0] == "22"] == [
        ("22", "accepted", "waits for the command 21"),
        ("22", "accepted", ""),  # from here on it may have been sent
        ("22", "sent", ""),
    ]


def test_of_those_that_wait_the_newest_wins_and_the_others_are_told_by_whom() -> None:
    async def script(plant: SlowPlant) -> None:
        results = await asyncio.gather(*(plant.ask("latest", value) for value in (20, 21, 22, 23)))
        overtaken = "overtaken by the newer command {} before it was sent"
        assert [(one.outcome, one.reason) for one in results] == [
            (Outcome.SENT, ""),
            (Outcome.REJECTED, overtaken.format(22)),
            (Outcome.REJECTED, overtaken.format(23)),
            (Outcome.SENT, ""),
        ]
        assert results[1].cause is RefusalCause.OVERTAKEN

    assert played(script).written == [20, 23]


def test_one_that_cannot_be_written_overtakes_nobody() -> None:
    async def script(plant: SlowPlant) -> None:
        results = await asyncio.gather(*(plant.ask("latest", value) for value in (20, 21, 70_000)))
        assert [one.outcome for one in results] == [Outcome.SENT, Outcome.SENT, Outcome.REJECTED]
        assert (results[2].reason, results[2].cause) == ("p1/latest: found too much", RefusalCause.VALUE)

    assert played(script).written == [20, 21]


def test_what_switches_is_busy_and_never_waits() -> None:
    async def script(plant: SlowPlant) -> None:
        results = await asyncio.gather(*(plant.ask("switch", value) for value in (1, 2)))
        assert [one.outcome for one in results] == [Outcome.SENT, Outcome.REJECTED]
        assert (results[1].reason, results[1].cause) == (
            "p1/switch is busy with the command 1", RefusalCause.BUSY,
        )  # fmt: skip

    assert played(script).written == [1]


def test_a_point_where_commands_wait_cannot_be_selected() -> None:
    async def script(plant: SlowPlant) -> None:
        running = asyncio.create_task(plant.ask("every", 20))
        await asyncio.sleep(0.5)
        said = ParsedCommand(
            device="p1", tag="every", value=1.0, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
        )
        selected = await plant.gatekeeper.select(said, plant.route, issuer="hmi")
        assert (selected.outcome, selected.cause) == (Outcome.REJECTED, RefusalCause.BUSY)
        await running

    played(script)


def test_each_has_its_own_deadline_and_the_next_takes_its_place() -> None:
    async def script(plant: SlowPlant) -> None:
        asked = plant.ask("every", 20), plant.ask("every", 21, 0.5), plant.ask("every", 22, 5)
        results = await asyncio.gather(*asked)
        assert [one.outcome for one in results] == [Outcome.SENT, Outcome.EXPIRED, Outcome.SENT]
        assert results[1].reason == "its time ran out while it waited: p1/every is busy with the command 20"

    assert played(script).written == [20, 22]


@reaches("gateway.pipeline.commands.point_queue.WAITING_MAX")
def test_only_so_many_wait_for_one_point_and_the_answer_names_the_way_out() -> None:
    async def script(plant: SlowPlant) -> None:
        values = range(WAITING_MAX + 2)
        *_, last = await asyncio.gather(*(plant.ask("every", value, 60) for value in values))
        assert (last.outcome, last.cause) == (Outcome.REJECTED, RefusalCause.CROWDED)
        assert "queue: latest" in last.reason

    assert played(script).written == [*range(WAITING_MAX + 1)]


def test_a_device_that_goes_away_gives_those_that_wait_a_final_answer() -> None:
    async def script(plant: SlowPlant) -> None:
        asked = asyncio.gather(*(plant.ask("every", value) for value in (20, 21, 22)))
        await asyncio.sleep(0.5)
        plant.offline = "connection reset by peer"
        results = await asked
        assert [(one.outcome, one.reason) for one in results[1:]] == [
            (Outcome.REJECTED, "p1 is offline: connection reset by peer")
        ] * 2

    assert played(script).written == [20]


def test_what_a_reload_changed_counts_when_the_turn_comes() -> None:
    async def script(plant: SlowPlant) -> None:
        asked = asyncio.gather(*(plant.ask("every", value) for value in (20, 21, 22)))
        await asyncio.sleep(0.5)
        plant.configure(high=21)
        results = await asked
        assert [one.outcome for one in results] == [Outcome.SENT, Outcome.SENT, Outcome.REJECTED]
        assert results[2].reason == "p1/every: 22 is above 21, the most that may be written"

    assert played(script).written == [20, 21]


def test_the_same_id_again_waits_for_the_answer_of_the_one_that_waits() -> None:
    async def script(plant: SlowPlant) -> None:
        results = await asyncio.gather(*(plant.ask("every", value) for value in (20, 21, 21)))
        assert results[1] == results[2]

    assert played(script).written == [20, 21]


def test_after_a_crash_it_is_known_that_what_waited_was_not_sent() -> None:
    async def main() -> None:
        plant = SlowPlant()
        asked = asyncio.gather(*(plant.ask("every", value) for value in (20, 21)))
        await asyncio.sleep(0.5)
        crashed = SlowPlant(disk=plant.disk.after_crash(1))
        assert (await crashed.ask("every", 20)).outcome is Outcome.UNKNOWN
        waited = await crashed.ask("every", 21)
        assert (waited.outcome, waited.reason) == (Outcome.REJECTED, NEVER_SENT)
        assert crashed.written == []
        await asked

    run(main())


@pytest.mark.parametrize(("tag", "written"), [("every", [1, 2, 3]), ("latest", [1, 3])])
def test_a_bridge_stands_in_the_same_queue(tag: str, written: list[float]) -> None:
    async def script(plant: SlowPlant) -> None:
        first, bridge, last = await asyncio.gather(plant.ask(tag, 1), plant.carry(tag, 2), plant.ask(tag, 3))
        assert (first.outcome, last.outcome) == (Outcome.SENT, Outcome.SENT)
        if tag == "latest":  # final: written a second later it would undo what came after it
            assert (bridge.cause, bridge.is_passing) == (RefusalCause.OVERTAKEN, False)

    assert played(script).written == written
