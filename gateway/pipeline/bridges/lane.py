"""The queue of bridge values for one target device, and the outcomes of their commands.

An unanswered command is never retried blindly. The target's reading shows whether it was executed, and it is
resent only if that value differs.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.core.clock import Clock
from gateway.core.command import CommandResult, Outcome, RefusalCause
from gateway.core.point import Value
from gateway.core.ports import AutomaticCommands
from gateway.core.quality import is_good, of_value
from gateway.core.snapshot import Reading
from gateway.core.tasks import Launch
from gateway.pipeline.bridges.loop_detector import LoopDetector
from gateway.pipeline.bridges.route import Route

_log = logging.getLogger("gateway.bridge")

CHECK_INTERVAL_NS: Final = 1_000_000_000  # check interval for an offline device or an unanswered command
RETRY_DELAY_NS: Final = 1_000_000_000  # retry delay after a transient rejection
UNCONFIRMED_NS_MAX: Final = 60_000_000_000  # timeout for a reading that resolves an unanswered command
# Limit (Commands): Attempts of a bridge to write one value to a device that does not respond.
# Beyond: The value is discarded.
TRIES_MAX: Final = 3  # unanswered, unexecuted commands per value
ROUNDING_TOLERANCE: Final = 1e-4  # relative tolerance for the rounding of a number stored in a register

Read: TypeAlias = Callable[[str, str], Reading | None]


class PendingValue(msgspec.Struct, frozen=True):
    """A value that is waiting to be written to a bridge target."""

    value: Value
    since_ns: int  # monotonic time at which it was reported


class _UnconfirmedWrite(msgspec.Struct, frozen=True):
    """An unanswered command whose outcome is unknown."""

    pending: PendingValue
    since_ns: int


class ActiveRoute:
    """The runtime state of a route, including the outcome of its last value."""

    __slots__ = (
        "lane",
        "last",
        "loop_detector",
        "not_before_ns",
        "outcomes",
        "rejection_reason",
        "replaced",
        "result",
        "route",
        "seen",
        "state",
        "tries",
    )

    def __init__(self, route: Route, lane: Lane) -> None:
        self.route: Final = route
        self.lane: Final = lane
        self.last: Value = None  # last value requested for the target
        self.seen: Value = None  # last source value, before conversion
        self.state = "idle"  # held, waiting, sent, verified, rejected, unknown, expired, loop, gone
        self.result: CommandResult | None = None  # result of the last command
        self.rejection_reason = ""  # reason for a transient rejection of the pending value
        self.not_before_ns = 0
        self.outcomes: Final = Counter[Outcome]()
        self.replaced = 0  # values replaced by newer ones before they were written
        self.tries = 0  # unanswered commands for the current value
        self.loop_detector = LoopDetector()

    @property
    def name(self) -> str:
        """The route's display name, `source → target`."""
        return f"{self.route.source_name} → {self.route.target.name}"

    @property
    def error(self) -> str:
        """The reason why the target does not match the source, or "" if it does."""
        if self.state == "waiting":
            return self.lane.offline_reason() or self.rejection_reason
        if self.state == "loop":
            return "feedback loop: values written to the target come back to the source"
        if self.state == "held":
            return f"{self.route.source_name} has no value to write"
        if self.state == "expired":
            return "a queued value expired"
        return "" if self.result is None or self.state in {"sent", "verified"} else self.result.reason


class Lane:
    """Writes to one target device, one command at a time. Only the newest value for each tag is queued."""

    def __init__(
        self,
        device: str,
        *,
        commands: AutomaticCommands,
        read: Read,
        clock: Clock,
        launch: Launch,
        is_open: bool,
    ) -> None:
        """`is_open` indicates whether tasks may be launched yet. If not, values are queued until `open`."""
        self.device: Final = device
        self._is_open = is_open
        self.waiting: Final[dict[ActiveRoute, PendingValue]] = {}
        self._commands = commands
        self._read = read
        self._unconfirmed: dict[ActiveRoute, _UnconfirmedWrite] = {}
        self._clock = clock
        self._launch = launch
        self._is_running = False
        self._woken = asyncio.Event()
        self.idle: Final = asyncio.Event()  # set while no command is in flight
        self.idle.set()

    def enqueue(self, active: ActiveRoute, pending: PendingValue) -> None:
        """Queue a value, replacing any value still queued for the same route."""
        if active in self.waiting:
            active.replaced += 1
        active.tries = 0
        self.waiting[active] = pending
        self._unconfirmed.pop(active, None)
        active.state = "waiting"
        self._woken.set()
        self._start()

    def discard(self, active: ActiveRoute) -> None:
        """Discard the route's queued value and pending check. A command in flight continues."""
        self.waiting.pop(active, None)
        self._unconfirmed.pop(active, None)
        self._woken.set()

    def open(self) -> None:
        """Start writing the queued values."""
        self._is_open = True
        self._start()

    def _start(self) -> None:
        if self._is_open and self.waiting and not self._is_running:
            self._is_running = True
            self.idle.clear()
            self._launch(f"bridge to {self.device}", self._run())

    def offline_reason(self) -> str:
        """Return why the device cannot be written to now, or "" if it can."""
        return self._commands.offline_reason(self.device)

    async def _run(self) -> None:
        try:
            while self.waiting or self._unconfirmed:
                self._woken.clear()
                now_ns = self._clock.monotonic_ns()
                self._drop_expired(now_ns)
                self._check_unconfirmed(now_ns)
                active = next((queued for queued in self.waiting if queued.not_before_ns <= now_ns), None)
                if active is None:
                    await self._pause(now_ns)
                elif self.offline_reason():
                    await asyncio.sleep(CHECK_INTERVAL_NS / 1e9)
                else:
                    await self._write(active, self.waiting.pop(active))
        finally:
            self._is_running = False
            self.idle.set()

    async def _pause(self, now_ns: int) -> None:
        """Wait until a queued value is due, a new one arrives, or an unanswered command should be checked."""
        due_ns = [queued.not_before_ns for queued in self.waiting]
        if self._unconfirmed:
            due_ns.append(now_ns + CHECK_INTERVAL_NS)
        if due_ns:
            try:
                async with asyncio.timeout((min(due_ns) - now_ns) / 1e9):
                    await self._woken.wait()
            except TimeoutError:
                pass  # the timeout is the expected wake-up

    def _check_unconfirmed(self, now_ns: int) -> None:
        """Check unanswered commands against the target's reading, and requeue those whose value differs."""
        for active, unanswered in list(self._unconfirmed.items()):
            target = active.route.target
            reading = self._read(target.device, target.tag)
            if reading is not None and self.offline_reason():
                self._unconfirmed[active] = _UnconfirmedWrite(unanswered.pending, now_ns)
            elif reading is None or now_ns - unanswered.since_ns > UNCONFIRMED_NS_MAX:
                del self._unconfirmed[active]  # the target is not being read
            elif reading.monotonic_ns > unanswered.since_ns and is_good(of_value(reading.quality)):
                del self._unconfirmed[active]
                if _is_same(reading.value, unanswered.pending.value):
                    active.state = Outcome.VERIFIED.value
                elif active.tries < TRIES_MAX:
                    self.waiting[active] = unanswered.pending
                    active.state = "waiting"

    async def _write(self, active: ActiveRoute, pending: PendingValue) -> None:
        route = active.route
        active.loop_detector.sent(self._clock.monotonic_ns())
        result = await self._commands.command_automatically(
            self.device, route.target.tag, pending.value, issuer=f"bridge:{route.source_name}"
        )
        if result.is_passing or result.outcome is Outcome.EXPIRED:  # nothing was sent
            active.loop_detector.clear_suspicion()
            active.not_before_ns = self._clock.monotonic_ns() + RETRY_DELAY_NS
            active.rejection_reason = result.reason
            # otherwise the source has no value any more, or the bridge was removed
            if active.state == "waiting":
                self.waiting.setdefault(active, pending)
            return
        active.rejection_reason = ""
        if result.cause is RefusalCause.OVERTAKEN:  # a newer command for the tag takes precedence
            active.loop_detector.clear_suspicion()
            active.replaced += 1
            if active.state == "waiting" and active not in self.waiting:
                active.state = "idle"
            return
        active.outcomes[result.outcome] += 1
        was_fine = active.result is None or active.result.outcome in {Outcome.SENT, Outcome.VERIFIED}
        is_fine = result.outcome in {Outcome.SENT, Outcome.VERIFIED}
        active.result = result
        if active.state == "waiting" and active not in self.waiting:
            active.state = result.outcome.value
            if result.outcome is Outcome.UNKNOWN:
                self._unconfirmed[active] = _UnconfirmedWrite(pending, self._clock.monotonic_ns())
                active.tries += 1
        if was_fine and not is_fine:
            facts = {"bridge": active.name, "outcome": result.outcome.value, "reason": result.reason}
            _log.warning("bridge cannot write to its target", extra=facts)
        elif is_fine and not was_fine:
            _log.info("bridge can write to its target again", extra={"bridge": active.name})

    def _drop_expired(self, now_ns: int) -> None:
        late = [
            active
            for active, pending in self.waiting.items()
            if active.route.within_ns is not None and now_ns - pending.since_ns > active.route.within_ns
        ]
        for active in late:
            del self.waiting[active]
            active.state = "expired"
            active.outcomes[Outcome.EXPIRED] += 1


def _is_same(actual: Value, written: Value) -> bool:
    if isinstance(actual, int | float) and isinstance(written, int | float):
        return abs(actual - written) <= ROUNDING_TOLERANCE * max(abs(actual), abs(written))
    return actual == written
