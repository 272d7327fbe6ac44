"""Human-readable descriptions of frames, fragments and objects, for the frame log, probes and errors.

Any input can be described. Data that is not a valid frame or object is labelled as such.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

from drivers.dnp3.wire import attributes, authentication, data_sets, files
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.authentication import AuthErrorCode, AuthErrorMessage, KeyState, Mac
from drivers.dnp3.wire.files import FileStatus, Mode
from drivers.dnp3.wire.layouts import ATTRIBUTES, CLASSES
from drivers.dnp3.wire.link import DIR, FCB, FCV, PRM, Deframer, Frame
from drivers.dnp3.wire.objects import Objects, ObjectsError
from drivers.dnp3.wire.terms import (
    CLEAR,
    DOUBLE_SHIFT,
    FUNCTIONS,
    OPERATION_MASK,
    QUEUE,
    STATE,
    TRIP_CLOSE_SHIFT,
    Broadcast,
    DoubleBit,
    Flag,
    Indications,
    Operation,
    Primary,
    Qualifier,
    Secondary,
    Status,
    TripClose,
)
from drivers.dnp3.wire.transport import FIN, FIR, SEQUENCE_MASK
from gateway.core.errors import RemoteProtocolError

OBJECTS_SHOWN_MAX: Final = 16  # per header; further objects are only counted
OCTETS_SHOWN_MAX: Final = 64

_DECODERS: Final[Mapping[int, Callable[[int, bytes], Any]]] = MappingProxyType(
    {70: files.decode, authentication.GROUP: authentication.decode}
)
_KINDS: Final = MappingProxyType({"status": FileStatus, "mode": Mode, "mac": Mac, "state": KeyState})

GROUPS: Final = MappingProxyType(
    {
        0: "device attribute", 1: "binary input", 2: "binary input event", 3: "double-bit input",
        4: "double-bit input event", 10: "binary output", 11: "binary output event", 12: "binary command",
        13: "binary command event", 20: "counter", 21: "frozen counter", 22: "counter event",
        23: "frozen counter event", 30: "analog input", 31: "frozen analog input",
        32: "analog input event",
        33: "frozen analog input event", 34: "analog input deadband", 40: "analog output",
        41: "analog command",
        42: "analog output event", 43: "analog command event", 50: "time", 51: "common time", 52: "delay",
        60: "class", 70: "file", 80: "internal indication", 85: "data set prototype",
        86: "data set descriptor",
        87: "data set", 88: "data set event", 110: "octet string", 111: "octet string event",
        112: "virtual terminal output", 113: "virtual terminal event", 120: "authentication",
        121: "security statistic", 122: "security statistic event",
    }
)  # fmt: skip
_COUNTER_FLAGS: Final = MappingProxyType({0x20: "ROLLOVER", 0x40: "DISCONTINUITY", 0x80: "0x80"})
_ANALOG_FLAGS: Final = MappingProxyType({0x20: "OVER_RANGE", 0x40: "REFERENCE_ERROR", 0x80: "0x80"})
_UPPER: Final[Mapping[int, Mapping[int, str]]] = MappingProxyType(
    {
        **dict.fromkeys((1, 2), MappingProxyType({0x20: "CHATTER_FILTER", 0x40: "0x40"})),
        **dict.fromkeys((3, 4), MappingProxyType({0x20: "CHATTER_FILTER"})),
        **dict.fromkeys((10, 11), MappingProxyType({0x20: "0x20", 0x40: "0x40"})),
        **dict.fromkeys((20, 21, 22, 23, 121, 122), _COUNTER_FLAGS),
        **dict.fromkeys((30, 31, 32, 33, 40, 42), _ANALOG_FLAGS),
    }
)


def describe_log_entry(direction: str, frame: Frame | bytes | None, fragment: bytes) -> tuple[str, str]:
    """Return the hex octets and description of a link frame or application fragment, for the frame log."""
    del direction  # the frame already shows its direction
    if isinstance(frame, bytes):
        frames: list[Frame] = []
        Deframer().feed(frame, frames)
        frame = frames[0]
    if frame is not None:
        return frame.data.hex(), f"link: {describe_frame(frame)}"
    return fragment.hex(), describe_fragment(fragment)


def describe_frame(frame: Frame) -> str:
    """Describe a frame's link and transport headers: `master 1 to 10, unconfirmed data; segment 5 FIR FIN of
    17 octets`.
    """
    sender = "master" if frame.control & DIR else "outstation"
    to = str(frame.destination)
    if frame.destination in frozenset(Broadcast):
        to = f"all ({Broadcast(frame.destination).name.lower().replace('_', ' ')})"
    primary = frame.control & PRM
    text = f"{sender} {frame.source} to {to}, {_name(Primary if primary else Secondary, frame.function)}"
    if frame.control & FCV:
        text += f" FCB {int(bool(frame.control & FCB))}" if primary else ", buffers full"
    if frame.data:
        header = frame.data[0]
        marks = f"{' FIR' if header & FIR else ''}{' FIN' if header & FIN else ''}"
        text += f"; segment {header & SEQUENCE_MASK}{marks} of {len(frame.data) - 1} octets"
    return text


def describe_fragment(octets: bytes) -> str:
    """Describe an application fragment: `RESPONSE 3 CON, NEED_TIME: g30v1 analog input 0 to 1: online 12;
    online 14`.
    """
    try:
        fragment = fragments.decode(octets)
    except RemoteProtocolError as error:
        return f"malformed: {error}: {_octets(octets)}"
    function = FUNCTIONS.get(fragment.function)
    text = f"{function.name if function is not None else f'function {fragment.function}'} {fragment.sequence}"
    for is_set, mark in (
        (not fragment.first, "not first"), (not fragment.final, "not final"),
        (fragment.confirm, "CON"), (fragment.unsolicited, "UNS"),
    ):  # fmt: skip
        text += f" {mark}" if is_set else ""
    if fragment.indications:
        text += f", {describe_indications(fragment.indications)}"
    try:
        headers, problem = codec.decode(fragment.objects, fragment.function), ""
    except ObjectsError as error:
        headers, problem = error.read, f"malformed: {error}: {_octets(fragment.objects)}"
    parts = [*map(describe_objects, headers), *([problem] if problem else [])]
    return f"{text}: {' | '.join(parts)}" if parts else text


def describe_indications(indications: Indications) -> str:
    """Return the names of the indications that are set, such as `NEED_TIME DEVICE_RESTART`."""
    return " ".join(indication.name or "" for indication in Indications if indications & indication)


def describe_objects(objects: Objects) -> str:
    """Describe one object header and its objects."""
    if objects.group == CLASSES:
        return f"class {objects.variation - 1}"
    text = f"g{objects.group}v{objects.variation} {GROUPS.get(objects.group, 'unknown object')}"
    if objects.group == ATTRIBUTES:
        return _attribute(objects)
    if objects.qualifier == Qualifier.ALL:
        return f"{text}, all"
    if len(objects.columns) != len(objects.fields) or not objects.columns:
        return f"{text} {_points(objects)}".rstrip()
    listed = isinstance(objects.indexes, tuple)
    rows = []
    for number, index in enumerate(objects.indexes[:OBJECTS_SHOWN_MAX]):
        fields = zip(objects.fields, objects.columns, strict=True)
        values = [_value(objects.group, objects.variation, name, column[number]) for name, column in fields]
        rows.append(" ".join([*([f"{index}:"] if listed else []), *filter(None, values)]))
    more = len(objects.indexes) - OBJECTS_SHOWN_MAX
    head = text if listed else f"{text} {_points(objects)}".rstrip()
    return f"{head}: {'; '.join(rows)}{f'; {more} more' if more > 0 else ''}"


def describe_flags(group: int, flags: int) -> str:
    """Describe a flags octet, such as `online` or `offline COMM_LOST`, without the state bits."""
    parts = ["online" if flags & Flag.ONLINE else "offline"]
    parts += [
        flag.name or ""
        for flag in (Flag.RESTART, Flag.COMM_LOST, Flag.REMOTE_FORCED, Flag.LOCAL_FORCED)
        if flags & flag
    ]
    parts += [name for bit, name in _UPPER.get(group, {}).items() if flags & bit]
    return " ".join(parts)


def format_time(ms: int) -> str:
    """Format a time such as `2026-03-04 05:06:07.890 UTC`, or as a number if it is out of range."""
    try:
        moment = datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC)
    except (ValueError, OverflowError, OSError):
        return f"{ms} ms"
    return f"{moment:%Y-%m-%d %H:%M:%S}.{ms % 1000:03} UTC"


# --- helpers ------------------------------------------------------------------------------------------------


def _name(kind: Any, value: int) -> str:
    try:
        return str(kind(value).name).lower().replace("_", " ")
    except ValueError:
        return f"function {value}"


def _octets(data: bytes) -> str:
    hex_text = data[:OCTETS_SHOWN_MAX].hex(" ")
    return hex_text + (f" … {len(data)} octets" if len(data) > OCTETS_SHOWN_MAX else "")


def _points(objects: Objects) -> str:
    indexes = objects.indexes
    if isinstance(indexes, tuple):
        return ", ".join(map(str, indexes[:OBJECTS_SHOWN_MAX]))
    if objects.qualifier & 0x0F > Qualifier.ALL:
        return f"count {len(indexes)}" if len(indexes) != 1 else ""
    return f"{indexes.start} to {indexes.stop - 1}" if len(indexes) > 1 else str(indexes.start)


def _value(group: int, variation: int, field: str, value: Any) -> str:
    if field == "flags":
        return _state(group, value) + describe_flags(group, value)
    if field == "status":
        state = f"{'on' if value & STATE else 'off'} " if group == 13 else ""
        return state + _name(Status, value & ~STATE)
    if field == "state":
        return _name(DoubleBit, value) if group == 3 else str(value)
    if group in data_sets.GROUPS and variation == 1:
        return _elements(value)
    if group in _DECODERS and field == "octets":
        return _fields(group, variation, value)
    if field == "delay":
        return f"{value} {'s' if (group, variation) == (52, 1) else 'ms'}"
    return _FORMATTERS.get(field, str)(value)


def _state(group: int, flags: int) -> str:
    if group in (3, 4):
        return f"{_name(DoubleBit, flags >> DOUBLE_SHIFT)} "
    return f"{'on' if flags & STATE else 'off'} " if group in (1, 2, 10, 11) else ""


def _attribute(objects: Objects) -> str:
    text = f"g0v{objects.variation} {attributes.NAMES.get(objects.variation, 'attribute')}"
    values = [attributes.decode_value(*row) for row in zip(*objects.columns, strict=True)]
    texts = [_octets(value) if isinstance(value, bytes) else str(value) for value in values]
    return f"{text}: {', '.join(texts)}" if texts else text


def _fields(group: int, variation: int, octets: bytes) -> str:
    try:
        decoded = _DECODERS[group](variation, octets)
    except RemoteProtocolError as error:
        return f"malformed: {error}"
    parts = []
    for name, value in decoded._asdict().items():
        if name in _KINDS:
            parts.append(_name(_KINDS[name], value))
        elif name == "reason":
            parts += [_name(AuthErrorCode, value)] if isinstance(decoded, AuthErrorMessage) else []
        elif name == "password":
            parts.append("password …")
        elif isinstance(value, bytes):
            label = f"{name} of " if name in ("proof", "wrapped") else ""
            parts += [f"{label}{len(value)} octets"] if value else []
        elif value:
            label = name.removeprefix("is_").replace("_", " ")
            parts.append(label if value is True else f"{label} {value}")
    return ", ".join(parts)


def _elements(octets: bytes) -> str:
    try:
        return ", ".join(map(str, data_sets.decode(octets)))
    except RemoteProtocolError:
        return _octets(octets)


def _control(code: int) -> str:
    text = _name(Operation, code & OPERATION_MASK)
    if code >> TRIP_CLOSE_SHIFT:
        text = f"{_name(TripClose, code >> TRIP_CLOSE_SHIFT)} {text}"
    return text + (" clear" if code & CLEAR else "") + (" queue" if code & QUEUE else "")


_FORMATTERS: Final[Mapping[str, Callable[[Any], str]]] = MappingProxyType(
    {
        "value": lambda value: f"{value:.7g}" if isinstance(value, float) else str(value),
        "time": format_time,
        "octets": _octets,
        "code": _control,
        "count": lambda count: f"{count} times",
        "on_ms": lambda ms: f"{ms} ms on",
        "off_ms": lambda ms: f"{ms} ms off",
        "kind": lambda kind: f"type {kind}",
    }
)
