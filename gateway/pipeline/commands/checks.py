"""Side-effect-free checks of a command before execution. Each failure has a human-readable reason."""

from __future__ import annotations

import enum
import math
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

import msgspec

from gateway.core.changes.write_meaning import WriteMeaning
from gateway.core.clock import Clock, unsynchronised_reason
from gateway.core.command import (
    AgeProof,
    Arrival,
    Command,
    CommandResult,
    Operation,
    Outcome,
    Policy,
    RejectionCause,
)
from gateway.core.contracts.abilities import implements
from gateway.core.formatting import exact
from gateway.core.point import Point, Value, ValueType
from gateway.core.ports import RoundingTarget
from gateway.core.role import Role
from gateway.core.values.point_kind import STEP_CODES, PointKind, PointTraits

# Limit (Commands): Time for which a stalled connection to the broker may have held a command without a `ttl`.
# Beyond: The command is `expired`, and health warns.
HELD_NS_MAX: Final = 10_000_000_000
HEARTBEAT_ISSUER: Final = "heartbeat"
_ORDINARY_SILENCE_NS: Final = 5_000_000_000  # an idle connection is silent between its pings
CLOCK_SKEW_NS_MAX: Final = 2_000_000_000  # how far in the future an issue time may be
_SINGLE_PRECISION: Final = 2.0**-22  # relative error of a float32 in its shortest decimal form
_OFFSET_ERROR_MAX: Final = 1e-4  # the same error near 0, after an offset such as 273.15 was subtracted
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
    cause: RejectionCause

    def result(self, command: Command, *, is_transient: bool = False) -> CommandResult:
        """Return this rejection as the result of `command`."""
        return command.result(self.outcome, self.reason, cause=self.cause, is_transient=is_transient)


def rejection(reason: str, cause: RejectionCause) -> Rejection:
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
    traits: PointTraits | None = None  # None: they follow from the point's type
    has_strict_enum: bool = False  # only values with a label are accepted
    meaning: WriteMeaning | None = None
    within_ns: int = 0  # the time that the device may need to show a write

    @property
    def command_kind(self) -> PointKind:
        """The meaning of the point's commands."""
        return PointKind.of_type(self.point.type) if self.traits is None else self.traits.command_kind

    def limits(self) -> tuple[float, float]:
        """Return the lowest and highest value that may be written. A missing limit is infinite."""
        lows, highs = (self.low, self.point.low), (self.high, self.point.high)
        return (
            max((limit for limit in lows if limit is not None), default=-math.inf),
            min((limit for limit in highs if limit is not None), default=math.inf),
        )


def effective_ttl_ns(policy: Policy, requested_ns: int | None) -> int | None:
    """Return the shorter of the rule's and the issuer's time to live, or None if neither is set."""
    return min((ttl for ttl in (policy.ttl_ns, requested_ns) if ttl is not None), default=None)


def check_target(command: Command, points: Mapping[str, Writable]) -> Rejection | None:
    """Return a rejection unless the point exists, is writable and accepts the value."""
    writable = points.get(command.target)
    if writable is None:
        return rejection(f"there is no tag {command.target}", RejectionCause.NOT_WRITABLE)
    if not writable.point.writable:
        reason = f"{command.target} is read-only: it has no `write:` in the configuration"
        return rejection(reason, RejectionCause.NOT_WRITABLE)
    if (rejected := _check_operation(writable, command)) is not None:
        return rejected
    if reason := _check_value(writable, command.value):
        return rejection(f"{command.target}: {reason}", RejectionCause.VALUE)
    return None


def check_rounding(command: Command, writable: Writable, route: object) -> Rejection | None:
    """Return a rejection if the driver `route` would round the command's value past a limit."""
    low, high = writable.limits()
    if (low, high) == (-math.inf, math.inf) or not implements(route, RoundingTarget):
        return None
    try:
        written = route.written_value(command.device, command.tag, command.value)
    except (ArithmeticError, ValueError):  # the driver rejects the command with its own reason
        return None
    offset_error = min(_OFFSET_ERROR_MAX, _SINGLE_PRECISION * max(abs(low), abs(high)))
    for (place, number), (_, rounded) in zip(_numbers(command.value), _numbers(written), strict=False):
        is_float_error = type(rounded) is float and math.isclose(
            rounded, number, rel_tol=_SINGLE_PRECISION, abs_tol=offset_error
        )
        if not is_float_error and (excess := _describe_excess(writable, rounded)):
            reason = f"{place}{number} would be rounded to {rounded} for the device, and {excess}"
            return rejection(f"{command.target}: {reason}", RejectionCause.VALUE)
    return None


def check_role(target: str, role: Role | None, points: Mapping[str, Writable]) -> Rejection | None:
    """Return a rejection if `role` may not write the point. A `role` of None means a configured program."""
    writable = points.get(target)
    if role is None or writable is None or role >= writable.role:
        return None
    reason = f"{target}: found the role {role.word}, expected {writable.role.word} or above"
    return rejection(reason, RejectionCause.ROLE)


def check_arrival(arrival: Arrival) -> Rejection | None:
    """Return a rejection for a retained message, or for a redelivery without an id."""
    if arrival.retained:
        reason = "the age of a retained message is unknown; publish commands without retain"
        return rejection(reason, RejectionCause.AGE)
    if arrival.redelivered and not arrival.has_own_id:
        reason = 'a redelivered command without an id may already have been executed; expected an "id"'
        return rejection(reason, RejectionCause.AGE)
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
            return Rejection(Outcome.EXPIRED, reason, RejectionCause.AGE)
        if age_ns < -CLOCK_SKEW_NS_MAX:
            reason = f"issued {seconds(-age_ns)} in the future, according to the gateway's synchronised clock"
            return rejection(reason, RejectionCause.AGE)
        return None
    lives = arrival.expiry_ns is not None and arrival.expiry_ns <= ttl_ns and not arrival.redelivered
    if policy.age_proof is AgeProof.LIVE_DELIVERY and lives:
        return None
    detail = (
        'it has no issue time, expected "t"' if command.issued_ns is None else unsynchronised_reason(clock)
    )
    reason = f"the maximum age is {seconds(ttl_ns)}, and the command's age cannot be verified: {detail}"
    return rejection(reason, RejectionCause.AGE)


def check_held(command: Command, arrival: Arrival, policy: Policy, clock: Clock) -> Rejection | None:
    """Return a rejection if the gateway's own connection may have held the command beyond its limit.

    The sender's time can prove that a command is fresh. It never rejects one, as that clock may be wrong.
    """
    limit_ns = policy.ttl_ns or (math.inf if policy.accepts_held else HELD_NS_MAX)
    if arrival.held_ns <= max(limit_ns, _ORDINARY_SILENCE_NS):
        return None
    issued_ns = command.issued_ns if clock.is_synchronised() else None
    if issued_ns is not None and -CLOCK_SKEW_NS_MAX <= clock.wall_ns() - issued_ns <= limit_ns:
        return None
    reason = (
        f"the connection to the broker stalled, and may have held the command for "
        f"{seconds(arrival.held_ns)}; the maximum age is {seconds(int(limit_ns))}"
    )
    return Rejection(Outcome.EXPIRED, reason, RejectionCause.AGE)


def _check_operation(writable: Writable, command: Command) -> Rejection | None:
    traits, operation = writable.traits or PointTraits.of_type(writable.point.type), command.action.operation
    qualifier = command.action.qualifier
    if qualifier is not None and not qualifier.is_optional and qualifier.name not in traits.qualifiers:
        reason = (
            f"{command.target}: found the qualifier {qualifier.name} {qualifier.code}, expected "
            f"{qualifier.name} 0, or a tag of the sender's protocol whose commands have a {qualifier.name}"
        )
        return rejection(reason, RejectionCause.OPERATION)
    is_timed_pulse = operation is Operation.PULSE and command.action.pulse_ns is not None
    if is_timed_pulse and traits.can_pulse and not traits.takes_duration:
        reason = (
            f"{command.target}: found a pulse with a duration, expected one without: the station defines the "
            "duration. If a master must send one, set write.pulse on the tag and pulse: true in expose"
        )
        return rejection(reason, RejectionCause.OPERATION)
    if traits.performs(operation):
        if traits.command_kind is not PointKind.STEP or command.value == STEP_CODES.get(operation):
            return None
    elif operation is not Operation.SET:
        expected = " or ".join(known.value for known in Operation if traits.performs(known))
        reason = f"{command.target}: found the operation {operation.value}, expected {expected}"
        return rejection(reason, RejectionCause.OPERATION)
    reason = f"{command.target}: found {command.value!r}, expected 1 (lower) or 2 (raise) for a step position"
    return rejection(reason, RejectionCause.VALUE)


def _check_value(writable: Writable, value: Value) -> str:
    point = writable.point
    if not isinstance(value, _TYPES[point.type]) or (
        isinstance(value, bool) and point.type is not ValueType.BOOL
    ):
        return f"found {value!r}, expected a value of type {point.type.value}"
    if isinstance(value, float) and not math.isfinite(value):
        return f"found {value!r}, expected a finite number"
    return describe_limit_violation(writable, value, None)


def describe_limit_violation(writable: Writable, value: Value, current: Value) -> str:
    """Return why the limits or labels do not allow a value, or "". Numbers that are in `current` pass."""
    if value is None or value == current:
        return ""
    point, unchanged = writable.point, set(_numbers(current))
    if writable.has_strict_enum and all(value != number for number, _ in point.labels):
        choices = ", ".join(f"{number} ({label})" for number, label in point.labels)
        return f"found {value!r}, expected one of {choices}"
    for place, number in _numbers(value):
        if (place, number) not in unchanged and (excess := _describe_excess(writable, number)):
            return place + excess
    return ""


def _numbers(value: Value, indexes: str = "") -> Iterator[tuple[str, float]]:
    """Yield a number, or each number in an array, with a message prefix that names the element."""
    if isinstance(value, list):
        for index, element in enumerate(value):
            yield from _numbers(element, f"{indexes}[{index}]")
    elif isinstance(value, int | float):
        yield indexes and f"element {indexes}: ", value


def _describe_excess(writable: Writable, number: float) -> str:
    """Return which limit `number` exceeds, or an empty string."""
    low, high = writable.limits()
    unit = f" {writable.point.unit}" if writable.point.unit else ""
    if number < low:
        return f"{number}{unit} is below {exact(low)}{unit}, the minimum"
    if number > high:
        return f"{number}{unit} is above {exact(high)}{unit}, the maximum"
    return ""


def audit_failure(error: str) -> Rejection:
    """Return the rejection of a command whose acceptance could not be written to the audit file."""
    return rejection(f"{error}; commands that cannot be audited are not executed", RejectionCause.STORAGE)


def seconds(duration_ns: int) -> str:
    """Format a duration in seconds for messages."""
    return f"{duration_ns / 1e9:.3g} s"
