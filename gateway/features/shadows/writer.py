"""Wanted values on their way to devices: each is a command with all its checks, and is carried out once."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

import msgspec

from gateway.core.backoff import backoff_delay
from gateway.core.both_changed import is_gateway
from gateway.core.clock import Clock
from gateway.core.command import CommandResult, Outcome, Policy, RefusalCause
from gateway.core.figures import duration
from gateway.core.snapshot import Reading
from gateway.core.tasks import Launch
from gateway.features.shadows.shadow import PendingDesired, Shadow, plain
from gateway.pipeline.translate.command import ParsedCommand

DONE: Final = frozenset({Outcome.SENT, Outcome.VERIFIED})
PASSING: Final = frozenset(
    {RefusalCause.OFFLINE, RefusalCause.BUSY, RefusalCause.CROWDED, RefusalCause.SELECTED}
    | {RefusalCause.INHIBITED, RefusalCause.STORAGE, RefusalCause.AGE}  # before the clock is synchronised
)
"""Why a command is refused that may be carried out a moment later."""
MERGED: Final = frozenset({"sum", "fields", "set"})  # what they come to may be what nobody set
UNTIMED: Final = "untimed-"  # begins the site of wishes that do not say when they were made
AGAIN_NS: Final = 1_000_000_000  # before it is tried again; each time twice as long
AGAIN_NS_MAX: Final = 30_000_000_000
AT_ONCE_MAX: Final = 16  # commands of all shadows


class Commands(Protocol):
    """The command service."""

    async def execute(self, said: ParsedCommand, *, issuer: str, policy: Policy) -> CommandResult:
        """Judge, write down and carry out one command. The result is final."""
        ...


class _Try(msgspec.Struct):
    """What became of one wanted value."""

    wanted: tuple[int, str]  # when and by whom
    since_ns: int  # when this gateway heard of it
    count: int = 0
    is_running: bool = False
    is_over: bool = False  # not tried again, however young it is
    reason: str = ""
    next_ns: int = 0
    done_ns: int = 0  # when the device took it


class DesiredWriter:
    """Of all shadows. `look` launches what is due, and says why the rest is not written."""

    def __init__(
        self,
        *,
        commands: Commands,
        read: Callable[[str, str], Reading | None],
        clock: Clock,
        launch: Launch,
        changed: Callable[[Shadow], None],
        leads: Callable[[], Awaitable[bool]],
    ) -> None:
        """`read(device, tag)`: the last value. `changed(shadow)`: look at it again soon.

        `leads()`: whether this gateway leads its cluster, for tags that only the leader writes.
        """
        self._leads: Final = leads
        self._commands: Final = commands
        self._read: Final = read
        self._clock: Final = clock
        self._launch: Final = launch
        self._changed: Final = changed
        self._tries: Final[dict[Shadow, dict[str, _Try]]] = {}  # by tag
        self._running = 0

    def look(self, shadow: Shadow, issuer: str) -> dict[str, str]:
        """Have young wishes carried out. By tag, why others differ from what the device shows."""
        reasons = {}
        differing = set()
        for wanted in shadow.differences():
            differing.add(wanted.tag)
            reason = wanted.fault or _question(wanted) or self._attempt(shadow, wanted, issuer)
            if reason:
                reasons[wanted.tag] = reason
        for tag, one in self._tries.get(shadow, {}).items():
            one.is_over |= one.done_ns > 0 and tag not in differing  # the device shows it
        return reasons

    def forget(self, shadow: Shadow) -> None:
        """It is not shared any more."""
        self._tries.pop(shadow, None)

    def took(self, shadow: Shadow, tag: str) -> None:
        """The device has what is wanted now: somebody here set it."""
        found = shadow.wanted_now(tag)
        if found is not None:
            done_ns = self._clock.monotonic_ns()
            one = _Try((found.at_ms, found.site), since_ns=done_ns, done_ns=done_ns)
            self._tries.setdefault(shadow, {})[tag] = one

    def is_waiting(self, shadow: Shadow) -> bool:
        """Whether something of it may become due, or too old, by time alone."""
        return any(not one.is_over for one in self._tries.get(shadow, {}).values())

    def _attempt(self, shadow: Shadow, wanted: PendingDesired, issuer: str) -> str:
        """Begin it where it is due. Why it differs; empty while that is not known yet."""
        tries, now_ns = self._tries.setdefault(shadow, {}), self._clock.monotonic_ns()
        one = tries.get(wanted.tag)
        if one is None or one.wanted != (wanted.at_ms, wanted.site):
            one = tries[wanted.tag] = _Try((wanted.at_ms, wanted.site), since_ns=now_ns)
            is_merged = shadow.tags[wanted.tag].both_changed in MERGED
            if is_gateway(wanted.site) and not is_merged:  # it followed a command that was carried out
                one.done_ns = now_ns
        if one.is_running:
            return ""
        if one.done_ns:
            return self._since_done(shadow.device, wanted.tag, one)
        within_ns = shadow.tags[wanted.tag].within_ns
        age_ns = now_ns - one.since_ns  # at least: what our clock says of its time may be wrong
        if self._clock.is_synchronised():
            age_ns = max(age_ns, self._clock.wall_ns() - wanted.at_ms * 1_000_000)
        if wanted.site.startswith(UNTIMED):
            one.is_over, one.reason = True, 'nobody knows how old the wish is, it has no "t": confirm it'
        elif not one.is_over and age_ns > within_ns:
            if (shadow.reading(wanted.tag) or (None,))[0] is None:
                return one.reason  # the device may have it: nobody knows what it shows
            one.is_over = True
            age, within = duration(age_ns / 1e9), duration(within_ns / 1e9)
            old = f"wanted {age} ago, and written by itself within {within} only: confirm it"
            one.reason = f"{old} ({one.reason})" if one.reason else old
        if one.is_over or now_ns < one.next_ns or self._running >= AT_ONCE_MAX:
            return one.reason
        one.is_running = True
        one.count += 1
        self._running += 1
        self._launch("desired value", self._write(shadow, wanted, one, issuer, within_ns))
        return one.reason

    def _since_done(self, device: str, tag: str, one: _Try) -> str:
        """The device took it, and shows another value."""
        reading = self._read(device, tag)
        if reading is None or reading.monotonic_ns <= one.done_ns:
            return ""  # it was not read since
        one.is_over = True
        return "it was written, and the device shows another value since"

    async def _write(
        self, shadow: Shadow, wanted: PendingDesired, one: _Try, issuer: str, within_ns: int
    ) -> None:
        if shadow.tags[wanted.tag].is_led and not await self._leads():
            one.is_running = False
            one.count -= 1
            self._running -= 1
            one.next_ns = self._clock.monotonic_ns() + AGAIN_NS
            return
        said = ParsedCommand(
            device=shadow.device,
            tag=wanted.tag,
            value=wanted.target,
            id=f"{wanted.site}:{wanted.at_ms}:{wanted.tag}" + (f":{one.count}" if one.count > 1 else ""),
            issued_ns=wanted.at_ms * 1_000_000,
            ttl_ns=None,
            reply_topic=None,
        )
        try:
            result = await self._commands.execute(said, issuer=issuer, policy=Policy(ttl_ns=within_ns))
        finally:
            one.is_running = False
            self._running -= 1
        now_ns = self._clock.monotonic_ns()
        if result.outcome in DONE:
            one.done_ns, one.reason = now_ns, ""
            if result.value is not None and result.value != wanted.target:  # as its registers have it
                shadow.want(wanted.tag, plain(result.value), self._clock.wall_ns() // 1_000_000)
                self.took(shadow, wanted.tag)
        else:
            one.reason = result.reason or result.outcome.value
            one.is_over = result.outcome is not Outcome.REJECTED or result.cause not in PASSING
            one.next_ns = now_ns + backoff_delay(AGAIN_NS, one.count - 1, limit=AGAIN_NS_MAX)
        self._changed(shadow)


def _question(wanted: PendingDesired) -> str:
    if not wanted.choices:
        return ""
    values = " and ".join(map(_said, wanted.choices))
    return f"changed on both sides, to {values}: somebody must choose"


def _said(value: Any) -> str:
    return "nothing" if value is None else msgspec.json.encode(value).decode()
