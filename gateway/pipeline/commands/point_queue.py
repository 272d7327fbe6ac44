"""Runs the commands for each point one at a time. The point's `Queue` mode decides whether others wait."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.command import Command, Operation, Outcome, RejectionCause
from gateway.pipeline.commands.checks import Queue, Rejection, rejection
from gateway.pipeline.commands.pacing import Turn

# Limit (Commands): Commands that are waiting or in progress. A recipe counts as one.
# Beyond: The command is rejected, and health warns.
IN_FLIGHT_MAX: Final = 4096
# Limit (Commands): Commands queued for one tag.
# Beyond: The command is rejected, and health warns.
WAITING_MAX: Final = 512
# Limit (Commands): Wait of a command without a response before a newer one of its sender replaces it.
# Beyond: It is rejected.
UNANSWERED_NS: Final = 5_000_000_000

RUNNING: Final = QueueLimit(
    noun="command_running",
    unit="commands",
    what="commands in progress, one for each tag",
    beyond="further ones are rejected",
    lost="refused",
)
WAITING: Final = QueueLimit(
    noun="command_waiting",
    unit="commands",
    what="set-points that wait for their tag, at most 512 for each",
    beyond="further ones are rejected",
    lost="refused",
)


class QueueEntry(msgspec.Struct, eq=False):
    """A command's entry in the queue of its point."""

    command: Command
    # resolves to None when the command is the first of its point, or to its rejection
    begun: asyncio.Future[Rejection | None]
    entered_s: float  # the event loop's time
    waits_for: str = ""  # "the command ID" or "earlier commands"; "" if it started immediately
    has_response: bool = True  # as in `Arrival`
    has_fixed_deadline: bool = True  # otherwise it moves while the command's link makes progress
    turn: Turn | None = None  # once it is the first of its point
    outdated: Rejection | None = None  # set if a reload has changed its meaning, or it was cancelled
    has_started: bool = False  # its waits are over, so it may have been sent

    def set_deadline(self, deadline_ns: int) -> None:
        """Replace the command's monotonic deadline."""
        self.command = msgspec.structs.replace(self.command, deadline_monotonic_ns=deadline_ns)


class PointQueues:
    """The command queues of all points. Used only from the event loop."""

    def __init__(self) -> None:
        self._by_target: dict[str, list[QueueEntry]] = {}  # the first entry is in flight, the others wait
        self._queue_overflows = 0

    def levels(self, overloads: int) -> tuple[QueueLevel, QueueLevel]:
        """Return the numbers of running and queued commands. `overloads` were rejected at `IN_FLIGHT_MAX`."""
        waiting = sum(len(entries) - 1 for entries in self._by_target.values())
        return (
            RUNNING.at(len(self._by_target), IN_FLIGHT_MAX, overloads),
            WAITING.at(waiting, IN_FLIGHT_MAX, self._queue_overflows),
        )

    def check(self, command: Command, queue: Queue, *, has_response: bool = True) -> Rejection | None:
        """Return a rejection if the command can neither start nor be queued now."""
        entries = self._by_target.get(command.target)
        if entries is None:
            return None
        if queue is Queue.NEVER or command.selection or command.action.operation is not Operation.SET:
            return rejection(_busy(entries), RejectionCause.BUSY)
        if len(entries) > WAITING_MAX and not _replaceable(
            entries, command, queue, has_response=has_response
        ):
            self._queue_overflows += 1
            reason = (
                f"{WAITING_MAX} commands are already queued for {command.target}; set queue: latest in its "
                "write settings to keep only the newest"
            )
            return rejection(reason, RejectionCause.CROWDED)
        return None

    def enter(self, command: Command, queue: Queue, *, has_response: bool = True) -> QueueEntry:
        """Enqueue a command that has passed `check`. The caller must always call `leave` afterwards."""
        entries = self._by_target.setdefault(command.target, [])
        loop = asyncio.get_running_loop()
        entry = QueueEntry(command, loop.create_future(), loop.time(), has_response=has_response)
        if len(entries) > 1 and (older := _replaceable(entries, command, queue, has_response=has_response)):
            if queue is not Queue.LATEST:  # a burst is written whole, but a slider must not fall far behind
                overdue = [old for old in older if entry.entered_s - old.entered_s > UNANSWERED_NS / 1e9]
                older = overdue or older[: len(entries) > WAITING_MAX]
            _supersede(entries, older, command)
        if entries:
            entry.waits_for = f"the command {entries[-1].command.id}"
        else:
            entry.begun.set_result(None)
        entries.append(entry)
        return entry

    async def wait(self, entry: QueueEntry, *, within_ns: int) -> Rejection | None:
        """Wait for the command's turn. Return a rejection if it is superseded or times out."""
        timeout_s = max(within_ns, 0) / 1e9
        if not entry.has_response:
            timeout_s = await self._overtake_if_late(entry, timeout_s)
        if not entry.begun.done():
            await asyncio.wait([entry.begun], timeout=timeout_s)
        if entry.begun.done():
            return entry.begun.result()
        reason = f"expired while waiting: {_busy(self._by_target[entry.command.target])}"
        return Rejection(Outcome.EXPIRED, reason, RejectionCause.BUSY)

    async def _overtake_if_late(self, entry: QueueEntry, timeout_s: float) -> float:
        """Wait while the queue moves fast enough, then supersede older commands. Return the remaining time.

        A sender without a response cannot retry, so its newest command must not expire behind its older ones.
        """
        if entry.begun.done():
            return timeout_s
        entries = self._by_target[entry.command.target]
        position = entries.index(entry)
        while True:
            timeout_s /= 2
            await asyncio.wait([entry.begun], timeout=timeout_s)
            if entry.begun.done() or entries[-1] is not entry:
                return timeout_s
            ahead = len(entries) - 1
            finished, position = position - ahead, ahead
            if finished <= ahead:  # in as much time as is left
                older = _replaceable(entries, entry.command, Queue.EVERY, has_response=False)
                _supersede(entries, older, entry.command)
                return timeout_s

    def mark_outdated(self, check: Callable[[str], Rejection | None]) -> None:
        """Store `check(target)` in each entry. It has no effect on a command that the driver has."""
        for target, entries in self._by_target.items():
            for entry in entries:
                entry.outdated = entry.outdated or check(target)

    def cancel_all(self, rejected: Rejection) -> None:
        """Reject every command that no driver has yet."""
        self.mark_outdated(lambda _target: rejected)
        for entries in self._by_target.values():
            for entry in entries[1:]:
                entry.begun.set_result(rejected)
            del entries[1:]

    def reject_waiting(self, rejected: Rejection) -> None:
        """Reject each single command that still waits for its point or its link."""
        for entries in self._by_target.values():
            for entry in tuple(entries):
                if entry.waits_for and not (entry.has_started or entry.command.group):
                    entry.outdated = entry.outdated or rejected
                    if not entry.begun.done():
                        entry.begun.set_result(rejected)
                        entries.remove(entry)

    def leave(self, entry: QueueEntry) -> None:
        """Remove a command from its queue and let the next one start."""
        target = entry.command.target
        entries = self._by_target.get(target, [])
        if entry not in entries:
            return  # a newer command has superseded it
        entries.remove(entry)
        if not entries:
            del self._by_target[target]
        elif not entries[0].begun.done():
            entries[0].begun.set_result(None)

    def first(self, target: str) -> QueueEntry | None:
        """Return the command that the point's other commands wait for."""
        return entries[0] if (entries := self._by_target.get(target)) else None

    def busy_devices(self) -> set[str]:
        """Return the devices that have a command in flight."""
        return {entries[0].command.device for entries in self._by_target.values()}


def _replaceable(
    entries: list[QueueEntry], command: Command, queue: Queue, *, has_response: bool
) -> list[QueueEntry]:
    """Return the waiting entries that `command` may supersede, oldest first.

    A value of a group is never superseded, which would stop the group, and supersedes none, because it may
    never be sent.
    """
    if command.group or (has_response and queue is not Queue.LATEST):
        return []
    waiting = [entry for entry in entries[1:] if not entry.command.group and entry.command is not command]
    if queue is Queue.LATEST:
        return waiting
    return [entry for entry in waiting if not entry.has_response and entry.command.issuer == command.issuer]


def superseded_by(command: Command) -> Rejection:
    """Return the result of a waiting command that `command` replaces."""
    reason = f"superseded by the newer command {command.id} before it was sent"
    return rejection(reason, RejectionCause.OVERTAKEN)


def _supersede(entries: list[QueueEntry], older: list[QueueEntry], command: Command) -> None:
    for entry in older:
        entry.begun.set_result(superseded_by(command))
        entries.remove(entry)


def _busy(entries: list[QueueEntry]) -> str:
    first = entries[0].command
    return f"{first.target} is busy with the command {first.id}"
