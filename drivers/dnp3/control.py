"""Converts written values to control objects, and describes the control status codes."""

from __future__ import annotations

import math
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

import msgspec

from drivers.dnp3.wire.controls import analog_output, crob
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Operation, Status, TripClose
from gateway.core.clock import NS_PER_MS
from gateway.core.command import SET, Action, Outcome, RejectionCause
from gateway.core.command import Operation as CommandOperation
from gateway.core.encoding.float32 import as_singles, shortest_singles
from gateway.core.formatting import range_text
from gateway.core.point import Value
from gateway.core.values.point_kind import DOUBLE_OFF, DOUBLE_ON

_SINGLE_VARIATION: Final = 3
_TIME_MS_MAX: Final = 0xFFFF_FFFF
_INTEGER_MAX: Final = {1: (1 << 31) - 1, 2: (1 << 15) - 1}  # for variations 1 and 2 of group 41


class Relay(msgspec.Struct, frozen=True, kw_only=True):
    """The parameters of a control relay output block (CROB, g12v1)."""

    operation: Operation
    trip_close: TripClose = TripClose.NUL
    count: int = 1
    on_ms: int = 100
    off_ms: int = 100
    clear: bool = False


class Output(msgspec.Struct, frozen=True, kw_only=True):
    """How values are written to an output.

    Binary outputs have `on` and `off`; analog ones have a variation.
    """

    index: int
    on: Relay | None = None
    off: Relay | None = None
    off_index: int | None = None  # the output that gets `off`, if it is not `index`
    is_double: bool = False  # its values are those of a double point
    variation: int = 0  # of group 41
    low: float | None = None
    high: float | None = None

    def is_on(self, value: Value) -> bool:
        """Return the state that a value commands at a binary output. Raises ValueError if it has none."""
        off, on = (DOUBLE_OFF, DOUBLE_ON) if self.is_double else (0, 1)
        if value not in (off, on) or (self.is_double and isinstance(value, bool)):
            raise ValueError(
                f"found {value!r}, expected {'1 (off) or 2 (on)' if self.is_double else 'true or false'}"
            )
        return value == on


def build_control(output: Output, value: Value, action: Action = SET) -> Objects:
    """Return the control object that writes a value.

    Raises ValueError with a user-facing message if it is invalid.
    """
    if not output.variation:
        is_on = output.is_on(value)
        relay = output.on if is_on else output.off
        assert relay is not None  # a binary output has both
        if action.operation is CommandOperation.PULSE:
            relay = _pulse(relay, action.pulse_ns)
        return crob(
            output.index if is_on or output.off_index is None else output.off_index,
            relay.operation,
            trip_close=relay.trip_close,
            count=relay.count,
            on_ms=relay.on_ms,
            off_ms=relay.off_ms,
            clear=relay.clear,
        )
    if isinstance(value, bool | str | bytes | list | dict | None) or not math.isfinite(value):
        raise ValueError(f"found {value!r}, expected a number")
    low, high = output.low, output.high
    if (low is not None and value < low) or (high is not None and value > high):
        raise ValueError(f"found {value!r}, expected {range_text(low, high)}")
    limit = _INTEGER_MAX.get(output.variation)
    if limit is None:
        rounded = as_singles([value])[0] if output.variation == _SINGLE_VARIATION else float(value)
        return analog_output(output.index, rounded, output.variation)  # as the response will echo it
    if value != round(value) or not -limit - 1 <= value <= limit:
        raise ValueError(f"found {value!r}, expected an integer from {-limit - 1} to {limit}")
    return analog_output(output.index, round(value), output.variation)


def _pulse(relay: Relay, duration_ns: int | None) -> Relay:
    """Return the pulse that takes the place of `relay`. Raises ValueError if none is exact."""
    if relay.operation is Operation.LATCH_OFF:
        raise ValueError("found a pulse to off, expected one to on, or a tag with op: pulse_off")
    is_latch = relay.operation is Operation.LATCH_ON
    if duration_ns is None:
        if is_latch:
            raise ValueError("found a pulse without a duration, expected one, or a tag with op: pulse_on")
        return relay
    duration_ms, rest_ns = divmod(duration_ns, NS_PER_MS)
    if rest_ns or not 0 < duration_ms <= _TIME_MS_MAX:
        raise ValueError(
            f"found a pulse of {duration_ns / NS_PER_MS} ms, expected an integer from 1 to {_TIME_MS_MAX}"
        )
    if relay.operation is Operation.PULSE_OFF:
        return msgspec.structs.replace(relay, count=1, off_ms=duration_ms)
    return msgspec.structs.replace(relay, operation=Operation.PULSE_ON, count=1, on_ms=duration_ms)


def output_value(output: Output, value: Value) -> Value:
    """Return `value` rounded to the precision of the output's variation."""
    if isinstance(value, float) and output.variation == _SINGLE_VARIATION:
        return shortest_singles(as_singles([value]))[0]
    return value


NATIVE_PREFIX: Final = "dnp3 "  # prefix of a status in `CommandResult.native`
STATUS_FAILURES: Final[Mapping[Status, tuple[Outcome, str]]] = MappingProxyType(
    {
        Status.TIMEOUT: (Outcome.REJECTED, "the select timed out before the operate"),
        Status.NO_SELECT: (Outcome.REJECTED, "no matching select"),
        Status.FORMAT_ERROR: (Outcome.REJECTED, "the outstation reports a format error in the request"),
        Status.NOT_SUPPORTED: (
            Outcome.REJECTED,
            "the output does not support this operation or does not exist",
        ),
        Status.ALREADY_ACTIVE: (Outcome.REJECTED, "the output is still busy with the previous command"),
        Status.HARDWARE_ERROR: (Outcome.UNKNOWN, "hardware fault at the output"),
        Status.LOCAL: (Outcome.REJECTED, "the output is in local control"),
        Status.TOO_MANY_OBJECTS: (Outcome.REJECTED, "too many controls in one request"),
        Status.NOT_AUTHORIZED: (Outcome.REJECTED, "the gateway is not authorised to control it"),
        Status.AUTOMATION_INHIBIT: (Outcome.REJECTED, "inhibited by local automation"),
        Status.PROCESSING_LIMITED: (Outcome.REJECTED, "the outstation is too busy"),
        Status.OUT_OF_RANGE: (Outcome.REJECTED, "the value is out of the output's range"),
        Status.DOWNSTREAM_LOCAL: (Outcome.REJECTED, "a downstream device is in local control"),
        Status.ALREADY_COMPLETE: (Outcome.REJECTED, "the operation is already complete"),
        Status.BLOCKED: (Outcome.REJECTED, "blocked by an interlock in the outstation"),
        Status.CANCELLED: (Outcome.UNKNOWN, "cancelled by the outstation"),
        Status.BLOCKED_OTHER_MASTER: (Outcome.REJECTED, "blocked by another master"),
        Status.DOWNSTREAM_FAIL: (Outcome.UNKNOWN, "a downstream device is not responding"),
        Status.NON_PARTICIPATING: (Outcome.REJECTED, "the output does not accept commands"),
        Status.UNDEFINED: (Outcome.UNKNOWN, "the outstation reports an undefined error"),
    }
)
"""The outcome (rejected or unknown) and a description for every control status except SUCCESS."""
CAUSES: Final[Mapping[Status, RejectionCause]] = MappingProxyType(
    {
        Status.NOT_SUPPORTED: RejectionCause.NOT_WRITABLE,
        Status.ALREADY_ACTIVE: RejectionCause.BUSY,
        Status.OUT_OF_RANGE: RejectionCause.VALUE,
        Status.TOO_MANY_OBJECTS: RejectionCause.CROWDED,
        Status.PROCESSING_LIMITED: RejectionCause.CROWDED,
        Status.BLOCKED_OTHER_MASTER: RejectionCause.SELECTED,
        Status.NO_SELECT: RejectionCause.NOT_SELECTED,
        Status.TIMEOUT: RejectionCause.NOT_SELECTED,
        Status.DOWNSTREAM_FAIL: RejectionCause.OFFLINE,
        Status.NON_PARTICIPATING: RejectionCause.NOT_WRITABLE,
    }
)
"""The protocol-neutral cause of some statuses, for servers of other protocols.

The rest are device-specific.
"""
