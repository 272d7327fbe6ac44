"""Parses messages from hosts: STATE, and NCMD and DCMD, which have no ID, expiry or response."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Final

import msgspec

from gateway.core.native_type import Element
from gateway.core.point import Point, Value, ValueType
from gateway.kit.sparkplug.wire.columns import DATATYPES
from gateway.kit.sparkplug.wire.native import NATIVE_TYPES
from gateway.kit.sparkplug.wire.payload import (
    DataSet,
    DataType,
    Metric,
    MetricValue,
    Template,
    decode_payload,
    value_of,
)
from gateway.kit.sparkplug.wire.protobuf import Malformed
from gateway.kit.sparkplug.wire.readings import as_dates, read_value
from gateway.pipeline.translate.command_value import (
    InvalidPayloadError,
    KindOf,
    kind_of_type,
    value_from_json,
)

REBIRTH: Final = "Node Control/Rebirth"
# Limit (Sparkplug): Metrics in one command.
# Beyond: The command is rejected.
METRICS_MAX: Final = 64  # per command; not a Sparkplug limit
FIELDS_MAX: Final = 40 * METRICS_MAX  # per command; a complete metric has 8; not a Sparkplug limit
# Limit (Sparkplug): Payload size of one command.
# Beyond: The command is rejected.
PAYLOAD_BYTES_MAX: Final = 65_536  # for commands and STATE; not a Sparkplug limit
REBIRTH_POINT: Final = Point(device="", tag=REBIRTH, type=ValueType.BOOL)


class MetricCommand(msgspec.Struct, frozen=True):
    """A request to write one tag. `issued_ms` is the host's timestamp, or None if it sent none."""

    device: str  # empty for the node itself
    tag: str
    value: Value
    issued_ms: int | None


class RejectedMetric(msgspec.Struct, frozen=True):
    """An invalid metric or an invalid command, with the reason for rejecting it."""

    metric: str  # name or alias; empty if the whole command is invalid
    reason: str
    target: str = ""  # `device/tag`, if only the value is invalid


class HostState(msgspec.Struct, frozen=True):
    """STATE of a host application (tck-id-payloads-state-birth-payload)."""

    online: bool
    timestamp_ms: int


_MS: Final = msgspec.Meta(ge=0, lt=1 << 53)


class _State(msgspec.Struct):
    online: bool
    timestamp: Annotated[int, _MS] | Annotated[float, _MS]


def read_commands(
    payload: bytes,
    find: Callable[[Metric], Point | str],
    datatype: Callable[[Point], DataType] = lambda point: DATATYPES[point.type],
    kind_of: KindOf = kind_of_type,
) -> list[MetricCommand | RejectedMetric]:
    """Parse the metrics of an NCMD or DCMD, in order. Never raises.

    `find(metric)` returns the addressed tag or an error message. `datatype(point)` returns the datatype
    from its birth, which applies if the metric has none. The value may have any type and spelling that
    `value_from_json` accepts, if the tag can hold it without loss.
    """
    if len(payload) > PAYLOAD_BYTES_MAX:
        return [RejectedMetric("", f"found {len(payload)} bytes, expected at most {PAYLOAD_BYTES_MAX}")]
    try:
        message = decode_payload(payload, fields_max=FIELDS_MAX)
    except Malformed as error:
        return [RejectedMetric("", str(error))]
    if not 0 < len(message.metrics) <= METRICS_MAX:
        reason = f"found {len(message.metrics)} metrics, expected 1 to {METRICS_MAX} in a command"
        return [RejectedMetric("", reason)]
    return [
        _command(metric, find(metric), message.timestamp, datatype, kind_of) for metric in message.metrics
    ]


def read_state(payload: bytes) -> HostState | str:
    """Parse `{"online": true, "timestamp": ms}`, ignoring other keys, or return an error message.

    A fractional timestamp, which the specification's "numeric value" allows, is rounded down.
    """
    if len(payload) > PAYLOAD_BYTES_MAX:
        return f"found {len(payload)} bytes, expected at most {PAYLOAD_BYTES_MAX}"
    try:
        state = msgspec.json.decode(payload, type=_State)
    except msgspec.DecodeError as error:
        return f'found {payload[:40]!r} ({error}), expected {{"online": …, "timestamp": …}} as JSON'
    except RecursionError:
        return 'found a deeply nested payload, expected {"online": …, "timestamp": …} as JSON'
    return HostState(state.online, int(state.timestamp))


def _command(
    metric: Metric,
    point: Point | str,
    sent_ms: int | None,
    datatype: Callable[[Point], DataType],
    kind_of: KindOf,
) -> MetricCommand | RejectedMetric:
    name = metric.name if metric.name is not None else str(metric.alias)
    if isinstance(point, str):
        return RejectedMetric(name, point)
    try:
        metric_value = value_of(metric, datatype(point))
    except Malformed as error:
        return RejectedMetric(name, str(error))
    if not _is_convertible(point.type, metric_value):
        type_name = "no value" if metric_value is None else type(metric_value).__name__
        kind = metric.datatype if metric.datatype is not None else datatype(point)
        # A null value is accepted with any datatype, also an unknown one.
        kind_name = next((member.name for member in DataType if member == kind), f"datatype {kind}")
        reason = f"found {type_name} ({kind_name}), expected {point.type.value}"
        return RejectedMetric(name, reason, point.name)
    try:
        is_native = point.native_type is not None and (metric.datatype or datatype(point)) in NATIVE_TYPES
        decoded = _native_value(metric, datatype(point)) if is_native else metric_value
        value = value_from_json(point, decoded, kind_of(point))
    except (InvalidPayloadError, Malformed, ValueError) as error:
        return RejectedMetric(name, str(error), point.name)
    issued_ms = metric.timestamp if metric.timestamp is not None else sent_ms
    return MetricCommand(point.device, point.tag, value, issued_ms)


def _native_value(metric: Metric, announced: DataType) -> Value:
    value = read_value(metric, announced)
    if isinstance(value, list) and None in value:
        raise ValueError("found NaN or infinity, expected finite numbers")
    is_date = NATIVE_TYPES[metric.datatype or announced].element is Element.DATETIME
    return as_dates(value) if is_date else value


def _is_convertible(kind: ValueType, metric_value: MetricValue) -> bool:
    if metric_value is None or isinstance(metric_value, DataSet | Template):
        return False
    if kind is ValueType.FLOAT and isinstance(metric_value, int):
        return abs(metric_value) <= 1 << 53
    return kind is not ValueType.BYTES or isinstance(metric_value, bytes)  # a text need not be base64
