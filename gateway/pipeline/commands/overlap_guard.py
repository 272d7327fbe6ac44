"""Applies the limits and inhibits of the other tags that a command sets.

Repeating such a tag's known, current value is not a change. The end of a pulse is never rejected, so each
command is also checked with the ends that would follow it.

The tests need real drivers, so they are in `tests/conformance/test_overlapping_tags.py`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import UNSET

from gateway.core import quality as q
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.contracts.abilities import implements
from gateway.core.contracts.pulses import BusyTarget
from gateway.core.point import Value
from gateway.core.ports import CommandTarget
from gateway.core.snapshot import LatestReading
from gateway.core.values.conversion import is_current
from gateway.pipeline.commands.checks import Rejection, Writable, describe_limit_violation, rejection
from gateway.pipeline.commands.execution import CallDriver
from gateway.pipeline.commands.overlaps import Overlaps
from gateway.pipeline.commands.write_tracker import INTERVAL_S

_READ_NS_MAX: Final = 5 * NS_PER_S  # the longest wait for a fresh reading, in addition to `within`
_POLL_S: Final = 0.005
_ENDS_MAX: Final = 256  # the combinations of 8 pulses in one word; further ones are checked against these
_RELOADED: Final = rejection(
    "the configuration was reloaded while the limits were checked; send the command again",
    RejectionCause.OFFLINE,
)


@dataclass(slots=True)
class _Expected:
    """The value that the last write gave a tag, which its reading may not show yet."""

    value: Value  # None: unknown
    shown_ns: int | None = None  # the monotonic time from which readings count again; None while it is sent


class OverlapGuard:
    """Checks commands against the tags that they overlap. Every single write passes `send`."""

    def __init__(
        self,
        *,
        clock: Clock,
        find_reading: Callable[[str, str], LatestReading | None],
        read_tags: Callable[[str, Collection[str]], None],
        own_inhibition: Callable[[str], str],
        target_of: Callable[[str], CommandTarget | None],
        send: CallDriver,
    ) -> None:
        """`own_inhibition(name)` returns why a tag's own output is inhibited, or ""."""
        self._clock: Final = clock
        self._find_reading: Final = find_reading
        self._read_tags: Final = read_tags
        self._own_inhibition: Final = own_inhibition
        self._target_of: Final = target_of
        self._send: Final = send
        self._overlaps: Overlaps | None = None
        self._writables: Mapping[str, Writable] = {}
        self._expected: dict[str, _Expected] = {}  # at most one entry for each writable tag
        self._waiting: Final[dict[asyncio.Event, set[str]]] = {}  # the tags of each command that `send` holds

    def apply(self, overlaps: Overlaps, writables: Mapping[str, Writable]) -> None:
        """Use the tags of a configuration."""
        old, self._overlaps, self._writables = self._writables, overlaps, writables
        self._expected = {
            name: expected
            for name, expected in self._expected.items()
            if name in writables and name in old and writables[name].meaning == old[name].meaning
        }

    def inhibition(self, target: str) -> str:
        """Return why a tag is inhibited, or why its commands would change one that is, or ""."""
        if (reason := self._own_inhibition(target)) or self._overlaps is None:
            return reason
        for name in self._overlaps.of(target).carried:
            if reason := self._own_inhibition(name):
                _, known = self._values(name)
                value = self._overlaps.value_after(name, known, written=target, value=None)
                if value is None or (value is not UNSET and known is not None and value != known):
                    return f"{target} also sets {name}, and {reason}"
                if value is not UNSET and known is None:
                    remedy = "wait until the device reports it, or release it"
                    return (
                        f"{target} also sets {name}, whose current value is unknown, and {reason}; {remedy}"
                    )
        return ""

    def has_overlaps(self, target: str) -> bool:
        """Return whether a tag's commands can set another tag, so that they must pass `send`."""
        return self._overlaps is not None and bool(self._overlaps.of(target).all)

    def check_limits(self, command: Command) -> Rejection | None:
        """Return a rejection if a command would take another tag outside its limits.

        What depends on a fresh reading is left to `check_group` and `send`.
        """
        if self._overlaps is None or not self._overlaps.of(command.target).limited:
            return None
        return self._check(self._overlaps, command, {}, skipped=self._to_read(self._overlaps, command))

    async def check_group(self, commands: Sequence[Command]) -> tuple[int, Rejection] | None:
        """Check each command as if the earlier ones were written. Return the first index and rejection."""
        overlaps = self._overlaps
        if overlaps is None or not any(overlaps.of(command.target).limited for command in commands):
            return None
        readers = {
            name: index for index, command in enumerate(commands) for name in self._to_read(overlaps, command)
        }
        if unread := await self._read(readers, commands[0].deadline_monotonic_ns):
            return readers[unread], _not_read(commands[readers[unread]], unread)
        if self._overlaps is not overlaps:
            return 0, _RELOADED
        planned: dict[str, Value] = {}
        pulsed: set[str] = set()
        for index, command in enumerate(commands):
            if (rejected := self._check(overlaps, command, planned, pulsed=pulsed)) is not None:
                return index, rejected
            if overlaps.begins_pulse(command):
                pulsed.add(command.target)
            planned |= self._changes(overlaps, command, planned)
        return None

    def _check(
        self,
        overlaps: Overlaps,
        command: Command,
        planned: Mapping[str, Value],
        skipped: Collection[str] = (),
        pulsed: Collection[str] = (),
    ) -> Rejection | None:
        """Check the limits, as if the values in `planned` were written and the pulses of `pulsed` begun."""
        for name in overlaps.of(command.target).limited:
            if name in skipped or self._is_safe_part(overlaps, name, command):
                continue
            expected, known = (planned[name], planned[name]) if name in planned else self._values(name)
            if not overlaps.reads_output(name):
                expected = None
            value = overlaps.value_after(name, expected, written=command.target, value=command.value)
            if value is None:
                return rejection(_describe_unknown(overlaps, command.target, name), RejectionCause.VALUE)
            if value is UNSET:
                continue
            if excess := describe_limit_violation(self._writables[name], value, known):
                return rejection(f"{command.target} also sets {name}: {excess}", RejectionCause.VALUE)
            is_change = value != known or overlaps.begins_pulse(command)
            if is_change and (rejected := self._check_ends(overlaps, command, name, value, pulsed)):
                return rejected
        return None

    def _check_ends(
        self, overlaps: Overlaps, command: Command, name: str, value: Value, pulsed: Collection[str]
    ) -> Rejection | None:
        """Check the tag `name`, which the command sets to `value`, after its pulses end in any order."""
        values = [value]
        for part in overlaps.of(name).all:
            if (end := overlaps.pulse_end(part)) is None:
                continue
            if not (
                overlaps.begins_pulse(command)
                if part == command.target
                else part in pulsed or self._is_pulsing(part)
            ):
                continue
            for before in values.copy():
                after = overlaps.value_after(name, before, written=part, value=end)
                if after is UNSET or after is None or after in values:
                    continue
                if excess := describe_limit_violation(self._writables[name], after, None):
                    pulse = "its pulse" if part == command.target else f"the pulse of {part}"
                    reason = f"{command.target} also sets {name}: at the end of {pulse}, {excess}"
                    return rejection(reason, RejectionCause.VALUE)
                if len(values) < _ENDS_MAX:
                    values.append(after)
        return None

    def _is_pulsing(self, name: str) -> bool:
        device, _, tag = name.partition("/")
        route = self._target_of(device)
        return implements(route, BusyTarget) and bool(route.busy_reason(device, tag))

    def _is_safe_part(self, overlaps: Overlaps, name: str, command: Command) -> bool:
        values = [command.value]
        if overlaps.begins_pulse(command):
            values.append(overlaps.pulse_end(command.target))
        return _is_part(overlaps, name, command) and all(
            overlaps.is_safe(name, self._writables[name], written=command.target, value=value)
            for value in values
        )

    def _to_read(self, overlaps: Overlaps, command: Command) -> list[str]:
        """Return the tags whose current values decide whether a command is allowed, if they can be read."""
        return [
            name
            for name in overlaps.of(command.target).limited
            if _is_part(overlaps, name, command)
            and overlaps.reads_output(name)
            and (reading := self._reading(name)) is not None
            and overlaps.value_after(name, reading.value, written=command.target, value=command.value)
            is not None
            and not self._is_safe_part(overlaps, name, command)
        ]

    async def _read(self, names: Collection[str], deadline_ns: int) -> str:
        """Wait for new readings that include the gateway's own writes. Return a tag that got none, or "".

        A tag that is no longer good ends its wait.
        """
        if not names:
            return ""
        before = {name: self._reading(name) for name in names}
        request_ns = self._clock.monotonic_ns()
        within_ns = max(self._writables[name].within_ns for name in names)
        deadline_ns = min(deadline_ns, request_ns + within_ns + _READ_NS_MAX)
        while unread := [name for name in names if self._is_outdated(name, before[name])]:
            if (now_ns := self._clock.monotonic_ns()) >= deadline_ns:
                return unread[0]
            if now_ns >= request_ns:
                request_ns = now_ns + int(INTERVAL_S * NS_PER_S)
                for name in unread:
                    device, _, tag = name.partition("/")
                    self._read_tags(device, [tag])
            await asyncio.sleep(_POLL_S)
        return ""

    def _is_outdated(self, name: str, before: LatestReading | None) -> bool:
        if (reading := self._reading(name)) is None:
            return False
        is_old = before is not None and (reading.received_ns, reading.value) == (
            before.received_ns,
            before.value,
        )
        return is_old or self._values(name)[1] is None

    async def _prepare(self, overlaps: Overlaps, command: Command) -> Rejection | None:
        """Get the readings that a command needs, and check it. Overlapping commands keep their order."""
        names, done = {command.target, *overlaps.of(command.target).all}, asyncio.Event()
        earlier = [event for event, others in self._waiting.items() if not names.isdisjoint(others)]
        self._waiting[done] = names
        try:
            for event in earlier:
                await event.wait()
            if self._overlaps is overlaps and (
                unread := await self._read(self._to_read(overlaps, command), command.deadline_monotonic_ns)
            ):
                return _not_read(command, unread)
        finally:
            del self._waiting[done]
            done.set()
        return self._check(overlaps, command, {}) if self._overlaps is overlaps else _RELOADED

    def _changes(
        self, overlaps: Overlaps, command: Command, planned: Mapping[str, Value]
    ) -> dict[str, Value]:
        """Return the values of all tags that a command sets."""
        changes = {}
        for name in (command.target, *overlaps.of(command.target).all):
            current = planned[name] if name in planned else self._values(name)[0]
            if not overlaps.reads_output(name):
                current = None
            value = overlaps.value_after(name, current, written=command.target, value=command.value)
            if value is not UNSET:
                changes[name] = value
        return changes

    async def send(
        self, route: CommandTarget, command: Command, on_sent: Callable[[], None]
    ) -> CommandResult:
        """Check the limits with the latest values, and pass the command on."""
        overlaps = self._overlaps
        if overlaps is None or not overlaps.of(command.target).all:
            return await self._send(route, command, on_sent)
        if (rejected := await self._prepare(overlaps, command)) is not None:
            return rejected.result(command, is_transient=rejected.cause is RejectionCause.OFFLINE)
        changes = {name: _Expected(value) for name, value in self._changes(overlaps, command, {}).items()}
        previous = {name: self._expected.get(name) for name in changes}
        within_ns = max(self._writables[name].within_ns for name in changes)
        self._expected.update(changes)
        outcome = Outcome.UNKNOWN
        try:
            result = await self._send(route, command, on_sent)
            outcome = result.outcome
        finally:
            for name, change in changes.items():
                self._settle(name, change, previous[name], outcome, within_ns)
        return result

    def _settle(
        self, name: str, change: _Expected, previous: _Expected | None, outcome: Outcome, within_ns: int
    ) -> None:
        change.shown_ns = self._clock.monotonic_ns() + within_ns
        if outcome.is_confirmed or (latest := self._expected.get(name)) is None:
            return
        change.value = latest.value = None  # a later write may have built on this one
        if outcome.is_unexecuted and latest is change:
            del self._expected[name]
            if previous is not None:
                self._expected[name] = previous

    def _values(self, name: str) -> tuple[Value, Value]:
        """Return the value that a tag has after all writes, and the same if a reading confirms it.

        Either is None if it is unknown.
        """
        reading, expected = self._reading(name), self._expected.get(name)
        if reading is None:
            return None, None
        if expected is None or (expected.shown_ns is not None and reading.monotonic_ns > expected.shown_ns):
            return reading.value, reading.value
        return expected.value, reading.value if reading.value == expected.value else None

    def _reading(self, name: str) -> LatestReading | None:
        """Return the tag's reading, or None if it says nothing about the device."""
        device, _, tag = name.partition("/")
        reading = self._find_reading(device, tag)
        if reading is None or not is_current(reading.quality) or reading.quality & q.SUBSTITUTED:
            return None
        return reading


def _is_part(overlaps: Overlaps, name: str, command: Command) -> bool:
    """Return whether the command alone does not determine a value for the tag `name`."""
    return overlaps.value_after(name, None, written=command.target, value=command.value) is None


def _not_read(command: Command, name: str) -> Rejection:
    reason = f"{command.target} also sets {name}, which has limits and could not be read in time"
    return rejection(reason, RejectionCause.OFFLINE)


def _describe_unknown(overlaps: Overlaps, target: str, name: str) -> str:
    start = f"{target} also sets {name}, which has limits, to a value that is unknown or invalid"
    if not overlaps.reads_output(name):
        return f"{start}: that tag is read from another address; write {name} instead, or remove its limits"
    if not overlaps.is_enabled(name):
        return f"{start}: its device is disabled; enable {name.partition('/')[0]}, or remove those limits"
    return f"{start}; wait until {name} is good, or write that tag instead"
