"""Side-effect-free checks of a command before execution. Each failure has a human-readable reason."""

from __future__ import annotations

import enum
import math
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec

from gateway.core.clock import UNSYNCHRONISED, Clock
from gateway.core.command import AgeProof, Arrival, Command, CommandResult, Outcome, Policy, RefusalCause
from gateway.core.formatting import exact
from gateway.core.point import Point, Value, ValueType
from gateway.core.role import Role

CLOCK_SKEW_NS_MAX: Final = 2_000_000_000  # how far in the future an issue time may be
_TYPES: Final[dict[ValueType, tuple[type, ...]]] = {
    ValueType.BOOL: (bool,),
    ValueType.INT: (int,),
    ValueType.FLOAT: (float, int),
    ValueType.STRING: (str,),
    ValueType.BYTES: (bytes,),
    ValueType.STRUCTURE: (list, dict),
}


class Rejection(NamedTuple):
    """The reason why a command is not executed."""

    outcome: Outcome
    reason: str  # human-readable
    cause: RefusalCause

    def result(self, command: Command, *, is_passing: bool = False) -> CommandResult:
        """Return this rejection as the result of `command`."""
        return command.result(self.outcome, self.reason, cause=self.cause, is_passing=is_passing)


def rejection(reason: str, cause: RefusalCause) -> Rejection:
    """Return a final rejection, which means that nothing was changed."""
    return Rejection(Outcome.REJECTED, reason, cause)


class Queue(enum.Enum):
    """How a command is handled if another command for the same point is in flight."""

    NEVER = "never"  # rejected as busy, because switching commands must not wait
    EVERY = "every"  # queued in order
    LATEST = "latest"  # queued, replacing any commands that are already waiting


class Writable(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A point and the limits on writing to it, in engineering units."""

    point: Point
    low: float | None = None
    high: float | None = None
    interval_ns_min: int = 0  # minimum time between two accepted commands
    queue: Queue = Queue.NEVER
    role: Role = Role.OPERATOR  # minimum role of a user who may write it


def effective_ttl_ns(policy: Policy, requested_ns: int | None) -> int | None:
    """Return the shorter of the rule's and the issuer's time to live, or None if neither is set."""
    return min((ttl for ttl in (policy.ttl_ns, requested_ns) if ttl is not None), default=None)


def check_target(command: Command, points: Mapping[str, Writable]) -> Rejection | None:
    """Return a rejection unless the point exists, is writable and accepts the value."""
    writable = points.get(command.target)
    if writable is None:
        return rejection(f"there is no point {command.target}", RefusalCause.NOT_WRITABLE)
    if not writable.point.writable:
        reason = f"{command.target} is read-only: it has no `write:` in the configuration"
        return rejection(reason, RefusalCause.NOT_WRITABLE)
    if reason := _check_value(writable, command.value):
        return rejection(f"{command.target}: {reason}", RefusalCause.VALUE)
    return None


def check_role(target: str, role: Role | None, points: Mapping[str, Writable]) -> Rejection | None:
    """Return a rejection if `role` may not write the point. A `role` of None means a configured program."""
    writable = points.get(target)
    if role is None or writable is None or role >= writable.role:
        return None
    reason = f"{target}: found the role {role.word}, expected {writable.role.word} or above"
    return rejection(reason, RefusalCause.ROLE)


def check_arrival(arrival: Arrival) -> Rejection | None:
    """Return a rejection for a retained message, or for a redelivery without an id."""
    if arrival.retained:
        reason = "the age of a retained message is unknown; publish commands without retain"
        return rejection(reason, RefusalCause.AGE)
    if arrival.redelivered and not arrival.has_own_id:
        reason = 'a redelivered command without an id may already have been executed; expected an "id"'
        return rejection(reason, RefusalCause.AGE)
    return None


def check_age(command: Command, arrival: Arrival, policy: Policy, clock: Clock) -> Rejection | None:
    """Return a rejection if the command has a time to live and is too old or its age cannot be verified."""
    ttl_ns = policy.ttl_ns
    if ttl_ns is None:
        return None
    synchronised = clock.is_synchronised()
    if command.issued_ns is not None and synchronised:
        age_ns = clock.wall_ns() - command.issued_ns
        if age_ns > ttl_ns:
            reason = f"issued {seconds(age_ns)} ago, but the maximum age is {seconds(ttl_ns)}"
            return Rejection(Outcome.EXPIRED, reason, RefusalCause.AGE)
        if age_ns < -CLOCK_SKEW_NS_MAX:
            reason = f"issued {seconds(-age_ns)} in the future, according to the gateway's synchronised clock"
            return rejection(reason, RefusalCause.AGE)
        return None
    lives = arrival.expiry_ns is not None and arrival.expiry_ns <= ttl_ns and not arrival.redelivered
    if policy.age_proof is AgeProof.LIVE_DELIVERY and lives:
        return None
    detail = 'it has no issue time, expected "t"' if command.issued_ns is None else UNSYNCHRONISED
    reason = f"the maximum age is {seconds(ttl_ns)}, and the command's age cannot be verified: {detail}"
    return rejection(reason, RefusalCause.AGE)


def _check_value(writable: Writable, value: Value) -> str:
    point = writable.point
    if not isinstance(value, _TYPES[point.type]) or (
        isinstance(value, bool) and point.type is not ValueType.BOOL
    ):
        return f"found {value!r}, expected a value of type {point.type.value}"
    if isinstance(value, bool) or not isinstance(value, int | float):
        return ""
    if not math.isfinite(value):
        return f"found {value!r}, expected a finite number"
    unit = f" {point.unit}" if point.unit else ""
    low = max((limit for limit in (writable.low, point.low) if limit is not None), default=None)
    high = min((limit for limit in (writable.high, point.high) if limit is not None), default=None)
    if low is not None and value < low:
        return f"{value}{unit} is below {exact(low)}{unit}, the minimum"
    if high is not None and value > high:
        return f"{value}{unit} is above {exact(high)}{unit}, the maximum"
    return ""


def seconds(duration_ns: int) -> str:
    """Format a duration in seconds for messages."""
    return f"{duration_ns / 1e9:.3g} s"
