"""What speaks against a command before anything is done: pure questions, each with the reason for people."""

from __future__ import annotations

import enum
import math
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec

from gateway.core.clock import UNSYNCHRONISED, Clock
from gateway.core.command import AgeProof, Arrival, Command, CommandResult, Outcome, Policy, RefusalCause
from gateway.core.figures import exact
from gateway.core.point import Point, Value, ValueType
from gateway.core.role import Role

CLOCK_SKEW_NS_MAX: Final = 2_000_000_000  # how far in the future an issue time may lie
_TYPES: Final[dict[ValueType, tuple[type, ...]]] = {
    ValueType.BOOL: (bool,),
    ValueType.INT: (int,),
    ValueType.FLOAT: (float, int),
    ValueType.STRING: (str,),
    ValueType.BYTES: (bytes,),
    ValueType.STRUCTURE: (list, dict),
}


class Objection(NamedTuple):
    """Why a command is not carried out."""

    outcome: Outcome
    reason: str  # for people
    cause: RefusalCause

    def result(self, command: Command, *, is_passing: bool = False) -> CommandResult:
        """The answer to `command`."""
        return command.result(self.outcome, self.reason, cause=self.cause, is_passing=is_passing)


def rejection(reason: str, cause: RefusalCause) -> Objection:
    """Nothing was changed, and that is final."""
    return Objection(Outcome.REJECTED, reason, cause)


class Queue(enum.Enum):
    """What becomes of a command that comes while another one for its point is under way."""

    NEVER = "never"  # it is rejected as busy: what switches must not wait
    EVERY = "every"  # it waits for its turn
    LATEST = "latest"  # it waits, and takes the place of those that do


class Writable(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A point and what may be written to it, in engineering units."""

    point: Point
    low: float | None = None
    high: float | None = None
    interval_ns_min: int = 0  # between two accepted commands
    queue: Queue = Queue.NEVER
    role: Role = Role.OPERATOR  # of the persons who may write it


def effective_ttl_ns(policy: Policy, asked_ns: int | None) -> int | None:
    """The shorter of what the rule and the issuer set; None where neither does."""
    return min((ttl for ttl in (policy.ttl_ns, asked_ns) if ttl is not None), default=None)


def objection_to_target(command: Command, points: Mapping[str, Writable]) -> Objection | None:
    """Whether there is such a point, it may be written, and the value fits."""
    writable = points.get(command.target)
    if writable is None:
        return rejection(f"there is no point {command.target}", RefusalCause.NOT_WRITABLE)
    if not writable.point.writable:
        reason = f"{command.target} is read-only: it has no write: in the configuration"
        return rejection(reason, RefusalCause.NOT_WRITABLE)
    if reason := _objection_to_value(writable, command.value):
        return rejection(f"{command.target}: {reason}", RefusalCause.VALUE)
    return None


def objection_to_role(target: str, role: Role | None, points: Mapping[str, Writable]) -> Objection | None:
    """Whether this person may write the point. None: a program that the configuration admits."""
    writable = points.get(target)
    if role is None or writable is None or role >= writable.role:
        return None
    reason = f"{target}: found the role {role.word}, expected {writable.role.word} or above"
    return rejection(reason, RefusalCause.ROLE)


def objection_to_arrival(arrival: Arrival) -> Objection | None:
    """Whether the way it came speaks against it."""
    if arrival.retained:
        reason = "a retained message is of any age; publish commands without retain"
        return rejection(reason, RefusalCause.AGE)
    if arrival.redelivered and not arrival.has_own_id:
        reason = 'a redelivery without an id may have been carried out before; expected an "id"'
        return rejection(reason, RefusalCause.AGE)
    return None


def objection_to_age(command: Command, arrival: Arrival, policy: Policy, clock: Clock) -> Objection | None:
    """Whether it is too old, or its age cannot be told where that matters."""
    ttl_ns = policy.ttl_ns
    if ttl_ns is None:
        return None
    synchronised = clock.is_synchronised()
    if command.issued_ns is not None and synchronised:
        age_ns = clock.wall_ns() - command.issued_ns
        if age_ns > ttl_ns:
            reason = f"issued {seconds(age_ns)} ago, may be {seconds(ttl_ns)} old at most"
            return Objection(Outcome.EXPIRED, reason, RefusalCause.AGE)
        if age_ns < -CLOCK_SKEW_NS_MAX:
            reason = f"issued {seconds(-age_ns)} in the future by our synchronised clock"
            return rejection(reason, RefusalCause.AGE)
        return None
    lives = arrival.expiry_ns is not None and arrival.expiry_ns <= ttl_ns and not arrival.redelivered
    if policy.age_proof is AgeProof.LIVE_DELIVERY and lives:
        return None
    why = 'it has no issue time, expected "t"' if command.issued_ns is None else UNSYNCHRONISED
    reason = f"may be {seconds(ttl_ns)} old at most, and its age cannot be verified: {why}"
    return rejection(reason, RefusalCause.AGE)


def _objection_to_value(writable: Writable, value: Value) -> str:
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
        return f"{value}{unit} is below {exact(low)}{unit}, the least that may be written"
    if high is not None and value > high:
        return f"{value}{unit} is above {exact(high)}{unit}, the most that may be written"
    return ""


def seconds(duration_ns: int) -> str:
    """For people."""
    return f"{duration_ns / 1e9:.3g} s"
