"""The desired value of one bridge target, and the rules for when it is written. This module does no I/O."""

from __future__ import annotations

import enum
import logging
from collections import Counter
from typing import Final

import msgspec

from gateway.core.command import CommandResult, Outcome, RejectionCause
from gateway.core.point import Value
from gateway.core.quality import STALE, SUBSTITUTED, Quality, of_value
from gateway.disk.audit.private_text import public_reason
from gateway.pipeline.bridges.loop_detector import LoopDetector
from gateway.pipeline.bridges.route import BAD_CODE, Route, TargetKind

_log = logging.getLogger("gateway.bridge")

RETRY_DELAY_NS: Final = 1_000_000_000  # retry delay after a transient rejection
_BUSY_NS: Final = 10_000_000_000  # a target that is busy for longer is treated like an offline one
# Limit (Commands): Edges of a switching signal that wait for one bridge target.
# Beyond: Only the newest is written, and health has a warning for a minute.
EDGES_MAX: Final = 64
RESTART_WITHIN_NS: Final = 15_000_000_000  # a write may be the cause of an outage that follows this soon


class Report(enum.Enum):
    """The reason why a source reported a value."""

    CYCLE = enum.auto()  # a scan or a heartbeat
    STATE = enum.auto()  # the current state, such as the response to an interrogation
    EVENT = enum.auto()


class DesiredValue(msgspec.Struct, frozen=True):
    """A value that a bridge target should have."""

    value: Value
    since_ns: int  # monotonic time at which it was reported
    code: int  # its quality, as the `quality` tag shows it


class Doubt(enum.Flag):
    """The reasons why a target may lack its desired value. Its next reading decides."""

    NONE = 0
    STARTED = enum.auto()  # the command may have been sent before the bridge started
    UNANSWERED = enum.auto()  # the command got no response
    RETURNED = enum.auto()  # the device was offline, and may have restarted


class ActiveRoute:
    """The runtime state of a route. Times are monotonic."""

    def __init__(self, route: Route) -> None:
        self.route: Final = route
        self.quality_route: ActiveRoute | None = None
        self.value_route: ActiveRoute | None = None  # set if this route writes a quality
        self.desired: DesiredValue | None = None  # stays while the source is bad, if it was sent
        self.queue: Final[list[DesiredValue]] = []  # more than one only for the edges of a switching signal
        self.not_before_ns = 0
        self.seen: tuple[Value, Quality] | None = None  # the source's last report
        self.event_ns: int | None = None  # the source's own time of its last event
        self.recent_events: list[tuple[int, Value]] = []  # their times and values, oldest first
        self.announced: tuple[int, Value] | None = None  # arrival and value whose event may follow
        self.has_current_report = False  # until then, its state is that of a backlog, which may continue
        self.is_held = False  # the source has no value to write
        self.is_stopped = False  # by a feedback loop or a reload
        self.obstacle = ""  # why the queue does not advance
        self.failure = ""  # why the target lacks the last value that left the queue
        self.outcome = "idle"  # an `Outcome`, "idle", "differs" or "standby"
        self.skipped_ns: int | None = None  # when a value was left to the partner, until the target shows it
        self.doubt = Doubt.NONE
        self.doubt_ns = 0  # earlier readings do not resolve the doubt
        self.local: Value = None  # the value to which an operator or another sender changed the target
        self.tries = 0  # commands for the desired value that the target has not shown
        self.restarts = 0  # consecutive writes of the desired value that an outage followed closely
        self.overflow_ns: int | None = None  # when edges were last dropped
        self.outcomes: Final = Counter[Outcome]()
        self.replaced = 0  # values replaced by newer ones before they were written
        self.loop_detector = LoopDetector()
        self._sending: DesiredValue | None = None
        self._has_requested = False
        self._accepted: Value = None  # the source's last value that was no substitute
        self._written_ns: int | None = None  # when the last command ended, until an outage follows
        self._sent: DesiredValue | None = None
        self._is_blocked = False  # the obstacle is more than another command in progress
        self._source_code: int | None = None
        self._target_code: int | None = None  # quality of the value that the target has

    @property
    def name(self) -> str:
        """The route's display name, `source → target`."""
        return f"{self.route.source_name} → {self.route.target.name}"

    @property
    def is_writing(self) -> bool:
        """Whether a value is queued or in flight."""
        return bool(self.queue) or self._sending is not None

    @property
    def state(self) -> str:
        """The state for the status and the metrics."""
        if self.route.problem:
            return "stopped"
        if self.is_stopped:
            return "loop"
        return "held" if self.is_held else "waiting" if self.is_writing else self.outcome

    @property
    def warning(self) -> str:
        """The reason why the target lacks a value that it should have, or an empty string."""
        if self.is_stopped:
            return "feedback loop: values written to the target come back to the source"
        if self.is_writing and self._is_blocked:
            return self.obstacle
        if self.failure:
            return self.failure
        if self.overflow_ns is not None:
            return f"more than {EDGES_MAX} edges were waiting, and only the newest was written"
        if self.state == "differs" and self.desired is not None:
            return (
                f"found {self.local!r}, expected {self.desired.value!r}; it stays until the source changes. "
                "If that is normal for this tag, set restore: never"
            )
        return ""

    @property
    def error(self) -> str:
        """The reason why the target does not match the source, or an empty string."""
        if self.state == "held":
            return f"{self.route.source_name} has no value to write"
        return self.route.problem or self.warning or (self.obstacle if self.is_writing else "")

    def quality_code(self) -> int | None:
        """Return the code for the `quality` tag, or None until known. It improves only after the write."""
        if self.failure or self.is_stopped or (self.is_writing and self._is_blocked):
            self._target_code = BAD_CODE
        elif not self.is_writing and Doubt.STARTED not in self.doubt:
            self._target_code = self._source_code
        if self._source_code is None:
            return None
        if self._target_code is None:
            return BAD_CODE if self._source_code == BAD_CODE else None
        return max(self._source_code, self._target_code)

    # The source

    def accept(self, value: Value, quality: Quality, report: Report, now_ns: int) -> None:
        """Process a report of the source, and queue its value if it has to be written."""
        route, seen, was_held = self.route, self.seen, self.is_held
        self.seen = value, of_value(quality)
        target_value, self._source_code = route.convert(value, quality)
        self.is_held = target_value is None
        if self.is_stopped:
            return
        if self.is_held:
            if route.kind is TargetKind.SET_POINT or self._is_blocked:
                self.discard()
            return
        new, old = DesiredValue(target_value, now_ns, self._source_code), self.desired
        is_accepted, accepted = value is not None and route.accepts(new.code), self._accepted
        if is_accepted:
            self._accepted = target_value
        if report is Report.EVENT and not self._is_command(quality, is_accepted=is_accepted):
            report = Report.STATE
        # Before its first report, the source may have had the same value, and the command may have been sent.
        is_first = accepted is None and not self._has_requested and report is not Report.EVENT
        is_retried = was_held and route.kind.is_repeatable and self.outcome in {"rejected", "expired"}
        is_repeated = self._is_written_again(report, seen, quality)
        if route.is_at_rest(target_value):
            self.desired = self._sent = new
            if self._is_blocked:
                self._drop_ended()
        elif is_first and not route.kind.is_repeatable:
            self.discard()
            self.desired = self._sent = new
            if route.kind is TargetKind.DOUBLE:
                self.add_doubt(Doubt.STARTED, now_ns)
        elif old is None or old.value != target_value:
            is_back = old is not None and not route.accepts(old.code) and accepted == target_value
            if is_back and route.kind is TargetKind.IMPULSE and not is_repeated:
                self.desired = new  # the end of a substitute is no edge of the source
            else:
                self._change(new)
        elif is_retried or is_repeated:
            self.request(new)
        else:
            self.desired = new

    def continue_first_backlog(self) -> None:
        """Let the next state count as the first, if the previous one was only part of the same backlog."""
        if not self.has_current_report and not self._has_requested:
            self._accepted = None

    def _is_command(self, quality: Quality, *, is_accepted: bool) -> bool:
        """Return whether an event asks for a write by itself, even if it is not known to be a change."""
        route = self.route
        is_from_device = route.has_true_events and is_accepted and not quality & (SUBSTITUTED | STALE)
        return route.takes_equal_events and (route.kind.is_repeatable or is_from_device)

    def _is_written_again(self, report: Report, seen: tuple[Value, Quality] | None, quality: Quality) -> bool:
        """Return whether an unchanged value is written. A change of the quality alone is no new command."""
        if report is Report.EVENT:
            return seen is not None and (
                seen[1] == of_value(quality) or (seen[1] in self.route.pauses and not of_value(quality))
            )
        return report is Report.CYCLE and self.route.repeats

    def _change(self, new: DesiredValue) -> None:
        hold_ns = self.loop_detector.record_change(new.since_ns) if self.route.needs_loop_detection else 0
        if hold_ns is None:
            self.stop()
            facts = {
                "bridge": self.name,
                "expected": "a source that does not depend on the target; a reload restarts the bridge",
            }
            _log.error("bridge stopped: feedback loop from its target to its source", extra=facts)
            return
        self.not_before_ns = new.since_ns + hold_ns
        self.request(new)

    # The queue

    def request(self, new: DesiredValue) -> None:
        """Make `new` the desired value, and queue it."""
        queue, kind = self.queue, self.route.kind
        self.desired, self.tries, self.restarts, self._has_requested = new, 0, 0, True
        if queue and queue[-1].value == new.value and kind is not TargetKind.IMPULSE:
            queue.pop()
            self.replaced += 1
        queue.append(new)
        if len(queue) > EDGES_MAX:
            self.overflow_ns = new.since_ns
        if kind is TargetKind.SET_POINT or self._is_blocked or len(queue) > EDGES_MAX:
            self._keep_newest()

    def _keep_newest(self) -> None:
        self.replaced += len(self.queue[:-1])
        del self.queue[:-1]

    def discard(self) -> None:
        """Discard the queued values. If the source reports one of them again, it counts as a change."""
        if self.queue:
            self.queue.clear()
            self.desired = self._sending or self._sent
        self.obstacle, self._is_blocked = "", False

    def skip(self, now_ns: int) -> None:
        """Leave the queued values to the other gateway of a pair."""
        if self.queue:
            self._sent, self.skipped_ns = self.queue[-1], now_ns
            self.queue.clear()
        self.outcome, self.failure, self.obstacle, self._is_blocked = "standby", "", "", False

    def reset(self) -> None:
        """Treat the source's next report as its first."""
        self.queue.clear()
        self.seen = self.desired = self.skipped_ns = self._sent = self._accepted = None
        self._source_code = self._target_code = None
        self.has_current_report = self._has_requested = False
        if self.quality_route is not None:
            self.quality_route.reset()

    def stop(self) -> None:
        """Stop writing. A command in flight continues."""
        self.is_stopped = True
        self.discard()

    def block(self, reason: str) -> None:
        """Record that the target accepts no commands. Past edges are not replayed when it does again."""
        self.obstacle, self._is_blocked = reason, True
        self._keep_newest()
        if self.is_held:
            self.discard()
        else:
            self._drop_ended()

    def _drop_ended(self) -> None:
        """Drop a blocked step or call if its source is at rest again."""
        if self.queue and self.desired is not None and self.route.is_at_rest(self.desired.value):
            self.outcomes[Outcome.EXPIRED] += len(self.queue)
            self.set_outcome(Outcome.EXPIRED.value, f"the last command was not sent: {self.obstacle}")
            self.queue.clear()
            self.obstacle, self._is_blocked = "", False

    def drop_expired(self, now_ns: int) -> None:
        """Remove the queued values that are older than `within`."""
        within_ns = self.route.within_ns
        while within_ns is not None and self.queue and now_ns - self.queue[0].since_ns > within_ns:
            del self.queue[0]
            self.outcomes[Outcome.EXPIRED] += 1
            self.doubt = Doubt.NONE
            self.set_outcome(Outcome.EXPIRED.value, "a queued value expired")
        if not self.is_writing:
            self.obstacle, self._is_blocked = "", False

    # Commands

    def start_write(self, now_ns: int) -> Value:
        """Remove the next value from the queue and return it. `finish_write` must follow."""
        self._sending, self._has_requested = self.queue.pop(0), True
        self.loop_detector.sent(now_ns)
        return self._sending.value

    def finish_write(self, result: CommandResult, now_ns: int) -> None:
        """Process the result of the command in flight."""
        sent, self._sending = self._sending, None
        assert sent is not None
        if result.is_transient or result.outcome is Outcome.EXPIRED:
            self._retry(sent, result, now_ns)
            return
        self._sent, self._written_ns, self.doubt, self.local = sent, now_ns, Doubt.NONE, None
        self.obstacle, self._is_blocked = "", False
        if result.cause is RejectionCause.OVERTAKEN:  # a newer command for the tag takes precedence
            self.loop_detector.clear_suspicion()
            self.replaced += 1
            self.set_outcome("idle")
            return
        self.outcomes[result.outcome] += 1
        self.tries += not self.queue
        if result.outcome.is_confirmed:
            self._target_code = sent.code
            self.set_outcome(result.outcome.value)
            return
        self.set_outcome(result.outcome.value, result.reason or result.outcome.value)
        if result.outcome is Outcome.UNKNOWN:
            self.add_doubt(Doubt.UNANSWERED, now_ns)

    def _retry(self, unsent: DesiredValue, result: CommandResult, now_ns: int) -> None:
        self.loop_detector.clear_suspicion()
        self.not_before_ns = now_ns + RETRY_DELAY_NS
        self.obstacle = result.reason
        is_set_point = self.route.kind is TargetKind.SET_POINT
        has_expired = result.outcome is Outcome.EXPIRED or now_ns - unsent.since_ns > _BUSY_NS
        self.queue.insert(0, unsent)
        if self.is_stopped or (self.is_held and is_set_point):
            self.discard()
        elif result.cause is not RejectionCause.BUSY or has_expired:
            self.block(result.reason)
        elif is_set_point:
            self._keep_newest()

    def yield_to(self, value: Value) -> None:
        """Record another sender's value. It ends the attempts to repeat or restore the desired one."""
        if self.doubt and len(self.queue) == 1 and self._sent and self.queue[0].value == self._sent.value:
            self.discard()
        self.doubt = Doubt.NONE
        self.local = None if self.desired is None or self.desired.value == value else value

    def set_outcome(self, outcome: str, failure: str = "") -> None:
        """Record the outcome of the last value, and log the start and the end of a failure."""
        if failure and not self.failure:
            values = [item.value for item in (self.desired, self._sent) if item is not None]
            reason = public_reason(failure, values, is_understood=True) or "may quote a text: see the status"
            facts = {"bridge": self.name, "outcome": outcome, "reason": reason}
            _log.warning("bridge cannot write to its target", extra=facts)
        elif self.failure and not failure:
            _log.info("bridge can write to its target again", extra={"bridge": self.name})
        self.outcome, self.failure = outcome, failure

    def record_outage(self, at_ns: int) -> None:
        """Record that the target was unreachable. A write may be the cause, as with a restart register."""
        self.add_doubt(Doubt.RETURNED, at_ns)
        if self.outcome != Outcome.UNKNOWN.value:
            self.tries = 0
        if self._written_ns is not None:
            self.restarts = self.restarts + 1 if at_ns - self._written_ns < RESTART_WITHIN_NS else 0
            self._written_ns = None

    def add_doubt(self, doubt: Doubt, since_ns: int) -> None:
        """Let the first reading of the target after `since_ns` decide whether it is written again."""
        self.doubt |= doubt
        self.doubt_ns = since_ns
