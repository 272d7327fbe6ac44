"""Makes failed commands visible in the log, the status and a metric, as many senders get no response."""

from __future__ import annotations

import logging
from collections import Counter
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import Command, CommandResult, Operation, Outcome, RejectionCause
from gateway.core.formatting import truncate
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.timing.token_bucket import TokenBucket
from gateway.disk.audit.private_text import are_public, public_reason
from gateway.pipeline.translate.command_value import describe_input
from gateway.pipeline.translate.payload import rfc3339
from gateway.pipeline.views.source import FailedCommand

_log = logging.getLogger("gateway.flow.gatekeeper")

# Limit (Commands): Failed commands in the status, one for each tag, issuer and cause.
# Beyond: The oldest is dropped. The audit file has all.
RECENT_MAX: Final = 20
# Limit (Commands): Log lines in a minute about failed commands.
# Beyond: The next line states how many were not logged.
LOGGED_MAX: Final = 10
RECENT_NS: Final = 24 * 3600 * NS_PER_S
REPEAT_NS: Final = 60 * NS_PER_S  # minimum time between log lines with the same tag, issuer and cause
WARNING_NS: Final = 60 * NS_PER_S  # for how long health warns after the last such failure
_TEXT_LENGTH: Final = 400
_UNCONFIRMED: Final = "unconfirmed"
_OTHER: Final = "other"
REASON_IN_AUDIT: Final = "may quote a text: see the audit file"
_CAUSES: Final = (
    *(cause.value for cause in RejectionCause if cause is not RejectionCause.SKIPPED),
    _UNCONFIRMED,
    _OTHER,
)


class _Entry(msgspec.Struct):
    failure: FailedCommand
    failed_ns: int  # monotonic, like the next field
    next_log_ns: int


class Failures:
    """The recent failed commands and their counts. Used only from the event loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._recent: Final[dict[tuple[str, str, str], _Entry]] = {}  # oldest first
        self._by_cause: Final = Counter[str]()
        self._log_lines: Final = TokenBucket(per_s=LOGGED_MAX / 60, capacity=LOGGED_MAX)
        self._unlogged = 0
        self._warned_ns: Final[dict[str, int]] = {}  # by text

    def record(self, command: Command, result: CommandResult) -> None:
        """Count, list and log a command that was not confirmed."""
        now_ns, tag = self._clock.monotonic_ns(), printable(command.target.removesuffix("/"))
        fallback = _UNCONFIRMED if result.outcome is Outcome.UNKNOWN else _OTHER
        cause = fallback if result.cause is None else result.cause.value
        self._by_cause[cause] += 1
        if result.cause is RejectionCause.CROWDED:
            self.warn("commands were rejected, because too many were waiting")
        key = (tag, command.issuer, cause)
        earlier = self._recent.pop(key, None)
        is_repeated = earlier is not None and now_ns - earlier.failed_ns < RECENT_NS
        failure = FailedCommand(
            time=rfc3339(self._clock.wall_ns()) or "",
            tag=tag,
            issuer=printable(command.issuer),
            request=_describe_request(command),
            outcome=result.outcome.value,
            reason=printable(result.reason.removeprefix(f"{tag}: ")),
            count=earlier.failure.count + 1 if earlier and is_repeated else 1,
        )
        entry = self._recent[key] = _Entry(failure, now_ns, earlier.next_log_ns if earlier else now_ns)
        if len(self._recent) > RECENT_MAX:
            del self._recent[next(iter(self._recent))]
        self._write_log(entry, command, result, cause)

    def _write_log(self, entry: _Entry, command: Command, result: CommandResult, cause: str) -> None:
        if entry.failed_ns < entry.next_log_ns or self._log_lines.refill(entry.failed_ns) < 1:
            self._unlogged += 1
            return
        self._log_lines.spend(1)
        entry.next_log_ns = entry.failed_ns + REPEAT_NS
        failure = entry.failure
        values = (command.value, result.value, *(part.result.value for part in result.parts))
        is_understood = command.value is not None or command.action.operation is not Operation.SET
        reason = public_reason(failure.reason, values, is_understood=is_understood)
        facts = {
            "target": failure.tag,
            "request": failure.request if are_public(values) else "",
            "issuer": failure.issuer,
            "outcome": failure.outcome,
            "cause": cause,
            "reason": REASON_IN_AUDIT if reason is None else reason,
            "not_logged": self._unlogged,
        }
        self._unlogged = 0
        # A slider supersedes its own values in normal use.
        level = logging.INFO if result.cause is RejectionCause.OVERTAKEN else logging.WARNING
        _log.log(level, "command failed", extra={name: fact for name, fact in facts.items() if fact})

    def warn(self, text: str) -> None:
        """Show a warning in health for `WARNING_NS`, about failures that are not the sender's fault."""
        self._warned_ns[text] = self._clock.monotonic_ns()

    def warnings(self) -> tuple[str, ...]:
        """Return the current warnings."""
        since_ns = self._clock.monotonic_ns() - WARNING_NS
        return tuple(text for text, warned_ns in self._warned_ns.items() if warned_ns > since_ns)

    def recent(self) -> tuple[FailedCommand, ...]:
        """Return the failures of the last `RECENT_NS`, newest first."""
        since_ns = self._clock.monotonic_ns() - RECENT_NS
        return tuple(entry.failure for entry in reversed(self._recent.values()) if entry.failed_ns > since_ns)

    def metric(self) -> MetricFamily:
        """Return the counts by cause. Zeros are included, so that the first failure shows as an increase."""
        return MetricFamily(
            name="gateway_command_failures_total",
            help="Commands that were rejected, expired or not confirmed, by cause.",
            kind="counter",
            samples=tuple(MetricSample(self._by_cause[cause], (("cause", cause),)) for cause in _CAUSES),
        )


def _describe_request(command: Command) -> str:
    if command.action.operation is not Operation.SET:
        return str(command.action)
    return "" if command.value is None else describe_input(command.value)


def printable(text: str) -> str:
    """Shorten a text that a sender may have chosen, and escape its control characters."""
    text = truncate(text, _TEXT_LENGTH)
    return text if text.isprintable() else repr(text)[1:-1]
