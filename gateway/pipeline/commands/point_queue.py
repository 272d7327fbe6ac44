"""Commands for one point go one at a time: set-points wait for their turn, what switches does not."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from gateway.core.bounded import Bound, Level
from gateway.core.command import Command, Outcome, RefusalCause
from gateway.pipeline.commands.judgement import Objection, Queue, rejection

IN_PROGRESS_MAX: Final = 64  # points with a command under way, without those of bridges
# Limit (Commands): Commands that wait for one point.
# Beyond: The command is refused.
WAITING_MAX: Final = 16  # commands that wait for one point

RUNNING: Final = Bound(
    noun="command_running",
    unit="commands",
    what="commands in progress, one for each tag",
    beyond="further ones are refused",
    lost="refused",
)
WAITING: Final = Bound(
    noun="command_waiting",
    unit="commands",
    what="set-points that wait for their turn, at most 16 for a tag",
    beyond="further ones are refused",
    lost="refused",
)


class CommandTurn(msgspec.Struct, eq=False):
    """One command's place in the queue of its point."""

    command: Command
    begun: asyncio.Future[Objection | None]  # None: it is its turn; else why that will never come
    waits_for: str = ""  # the id of the command before it; "" where it began at once
    is_carried: bool = False  # of a bridge, which takes no place from people

    @property
    def has_begun(self) -> bool:
        """Whether its turn has come: it may have been sent."""
        return self.begun.done() and self.begun.result() is None


class PointQueues:
    """The queues of all points. Owned by the event loop."""

    def __init__(self) -> None:
        self._by_target: dict[str, list[CommandTurn]] = {}  # the first is under way, the others wait
        self._crowded_out = 0
        self._turned_away = 0

    def levels(self) -> tuple[Level, Level]:
        """How many are under way, and how many wait."""
        waiting = sum(len(turns) - 1 for turns in self._by_target.values())
        return (
            RUNNING.at(self._under_way(), IN_PROGRESS_MAX, self._crowded_out),
            WAITING.at(waiting, IN_PROGRESS_MAX * WAITING_MAX, self._turned_away),
        )

    def objection(self, command: Command, queue: Queue) -> Objection | None:
        """Why a command may neither begin nor wait now."""
        turns = self._by_target.get(command.target)
        if turns is None:
            return None
        if queue is Queue.NEVER or command.selection:
            return rejection(_busy(turns), RefusalCause.BUSY)
        if queue is Queue.EVERY and len(turns) > WAITING_MAX:
            self._turned_away += 1
            reason = (
                f"{WAITING_MAX} commands wait for {command.target} already, where its write has "
                "queue: latest only the newest does"
            )
            return rejection(reason, RefusalCause.CROWDED)
        return None

    def objection_to_crowd(self, command: Command) -> Objection | None:
        """Whether commands for too many other points are under way."""
        if command.target in self._by_target or self._under_way() < IN_PROGRESS_MAX:
            return None
        self._crowded_out += 1
        reason = f"{IN_PROGRESS_MAX} commands are under way, {IN_PROGRESS_MAX} may be"
        return rejection(reason, RefusalCause.CROWDED)

    def enter(self, command: Command, queue: Queue, *, is_carried: bool = False) -> CommandTurn:
        """Take the next place; `objection` had none. `leave` is to be called for it, whatever happens."""
        turns = self._by_target.setdefault(command.target, [])
        if queue is Queue.LATEST:
            reason = f"overtaken by the newer command {command.id} before it was sent"
            for waiting in turns[1:]:
                waiting.begun.set_result(rejection(reason, RefusalCause.OVERTAKEN))
            del turns[1:]
        turn = CommandTurn(command, asyncio.get_running_loop().create_future(), is_carried=is_carried)
        if turns:
            turn.waits_for = turns[-1].command.id
        else:
            turn.begun.set_result(None)
        turns.append(turn)
        return turn

    async def wait(self, turn: CommandTurn, *, within_ns: int) -> Objection | None:
        """Until it is its turn; else why it never will be."""
        await asyncio.wait([turn.begun], timeout=max(within_ns, 0) / 1e9)
        if turn.begun.done():
            return turn.begun.result()
        reason = f"its time ran out while it waited: {_busy(self._by_target[turn.command.target])}"
        return Objection(Outcome.EXPIRED, reason, RefusalCause.BUSY)

    def leave(self, turn: CommandTurn) -> None:
        """It is over: the next one's turn has come."""
        target = turn.command.target
        turns = self._by_target.get(target, [])
        if turn not in turns:
            return  # it was overtaken
        turns.remove(turn)
        if not turns:
            del self._by_target[target]
        elif not turns[0].begun.done():
            turns[0].begun.set_result(None)

    def _under_way(self) -> int:
        return sum(not turns[0].is_carried for turns in self._by_target.values())


def _busy(turns: list[CommandTurn]) -> str:
    first = turns[0].command
    return f"{first.target} is busy with the command {first.id}"
