"""Human-readable descriptions of frames, for the frame log, probes and error messages.

Any octets can be described: an invalid frame or ASDU is shown as malformed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

from drivers.iec104.wire import apci, elements
from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.elements import CounterFlag, DoublePoint, Freeze, Pulse, Quality, Step
from drivers.iec104.wire.files import ACTION_MASK, AcknowledgeQualifier, Call, Fault, LastQualifier
from drivers.iec104.wire.terms import CAUSE_NAMES, TYPE_NAMES, Function, TypeId
from drivers.iec104.wire.timetag import Cp56Time2a, decode_cp24, decode_cp56
from gateway.core.errors import RemoteProtocolError

OBJECTS_SHOWN_MAX: Final = 16  # objects listed per ASDU; the rest are only counted
OCTETS_SHOWN_MAX: Final = 64
_SEGMENT_FIELDS: Final = ("nof", "nos", "segment")


def describe_for_frame_log(direction: str, frame: bytes, codec: Codec, note: str) -> tuple[str, str]:
    """Return a frame's hex digits and description for the frame log.

    `direction` is a `gateway.core.frames.FrameDirection`.
    """
    if not frame:
        return "", note
    description = describe_frame(frame, codec) if direction != "fault" else "frame"
    return frame.hex(), f"{description} ({note})" if note else description


def describe_frame(frame: bytes, codec: Codec) -> str:
    """Describe one APDU, for example `I 12, acknowledges 8: M_ME_NC_1 spontaneous, station 3:
    1301 784 good`.
    """
    frames: list[bytes] = []
    try:
        apci.Framer().feed(frame, frames)
        if len(frames) != 1 or len(frames[0]) != len(frame):
            return f"malformed: not exactly one complete frame: {_octets(frame)}"
        decoded = apci.decode(frame)
    except RemoteProtocolError as error:
        return f"malformed: {error}"
    if decoded.function is not None:
        return describe_function(decoded.function)
    if decoded.send < 0:
        return f"S, acknowledges {decoded.receive}"
    head = f"I {decoded.send}, acknowledges {decoded.receive}"
    try:
        return f"{head}: {describe_asdu(codec.decode(decoded.asdu))}"
    except RemoteProtocolError as error:
        return f"{head}, but malformed: {error}: {_octets(decoded.asdu)}"


def describe_function(function: Function) -> str:
    """Describe a U frame function, for example `STARTDT act`."""
    return f"{function.name[:-4]} {function.name[-3:].lower()}"


def describe_asdu(asdu: Asdu) -> str:
    """Describe an ASDU: its type, cause, flags, station and objects."""
    head = f"{TYPE_NAMES.get(asdu.type_id, f'type {asdu.type_id}')} {describe_cause(asdu.cause)}"
    head += ", negative" if asdu.negative else ""
    head += ", test" if asdu.test else ""
    head += f", originator {asdu.originator}" if asdu.originator else ""
    head += f", station {asdu.common_address}"
    if asdu.raw is not None:
        return f"{head}: {asdu.count} objects not decoded: {_octets(asdu.raw)}"
    fields = _SEGMENT_FIELDS if asdu.type_id == TypeId.F_SG_NA_1 else elements.LAYOUTS[asdu.type_id].fields
    objects = []
    for number, address in enumerate(asdu.addresses[:OBJECTS_SHOWN_MAX]):
        field_texts = [
            _FORMATTERS[name](column[number]) for name, column in zip(fields, asdu.columns, strict=True)
        ]
        objects.append(" ".join([str(address), *filter(None, field_texts)]))
    more = len(asdu.addresses) - OBJECTS_SHOWN_MAX
    tail = f"; {more} more" if more > 0 else ""
    return f"{head}: {'; '.join(objects)}{tail}" if objects else f"{head}: no object"


def describe_cause(cause: int) -> str:
    """Describe a cause of transmission, for example `spontaneous` or `cause 55`."""
    return CAUSE_NAMES.get(cause, f"cause {cause}")


def describe_descriptor(octet: int) -> str:
    """Describe a quality descriptor as `good` or as the flags that are set, such as `IV NT`.

    OV and EI appear if the descriptor has them.
    """
    flags = [flag.name or "" for flag in reversed(Quality) if octet & flag]
    return " ".join(flags) or "good"


def describe_time_tag(octets: bytes) -> str:
    """Format a CP56Time2a or CP24Time2a as it is on the wire, for example `2008-09-13 16:34:49.834 IV SU`."""
    if len(octets) == 3:
        short = decode_cp24(octets)
        seconds, ms = divmod(short.millisecond, 1000)
        return f"xx:{short.minute:02}:{seconds:02}.{ms:03}{_time_flags(short.invalid, short.substituted)}"
    tag: Cp56Time2a = decode_cp56(octets)
    seconds, ms = divmod(tag.millisecond, 1000)
    # some devices send the year of a struct tm
    year = f"20{tag.year:02}" if tag.year <= 99 else f"year {tag.year}"
    return (
        f"{year}-{tag.month:02}-{tag.day:02} {tag.hour:02}:{tag.minute:02}:{seconds:02}.{ms:03}"
        + _time_flags(tag.invalid, tag.substituted)
        + (" SU" if tag.summer else "")
        + ("" if tag.civil_ms() is not None else " invalid date")
    )


# --- helpers -----------------------------------------------------------------------------------------------


def _time_flags(invalid: bool, substituted: bool) -> str:  # noqa: FBT001 - two bits of an octet
    return (" IV" if invalid else "") + (" substituted" if substituted else "")


def _octets(data: bytes) -> str:
    excerpt = data[:OCTETS_SHOWN_MAX].hex(" ")
    return excerpt + (f" … {len(data)} octets" if len(data) > OCTETS_SHOWN_MAX else "")


def _enum_name(kind: Any, value: int) -> str:
    try:
        return str(kind(value).name).lower().replace("_", " ")
    except ValueError:
        return str(value)


def _single(octet: int) -> str:
    return f"{'on' if octet & elements.SPI else 'off'} {describe_descriptor(octet & 0xF0)}"


def _double(octet: int) -> str:
    return f"{_enum_name(DoublePoint, octet & elements.STATE_MASK)} {describe_descriptor(octet & 0xF0)}"


def _protection(octet: int) -> str:
    return f"{_enum_name(DoublePoint, octet & elements.STATE_MASK)} {describe_descriptor(octet & 0xF8)}"


def _step(octet: int) -> str:
    position, transient = elements.step_position(octet)
    return f"{position}{' in transit' if transient else ''}"


def _counter(octet: int) -> str:
    flags = [flag.name or "" for flag in reversed(CounterFlag) if octet & flag]
    return " ".join([f"reading {octet & elements.COUNTER_SEQUENCE_MASK}", *(flags or ["good"])])


def _command(states: Callable[[int], str]) -> Callable[[int], str]:
    def describe(octet: int) -> str:
        pulse = octet >> elements.QOC_SHIFT & elements.QOC_MASK
        selects = "select" if octet & elements.SELECT else "execute"
        length = f", {_enum_name(Pulse, pulse)} pulse" if pulse in (Pulse.SHORT, Pulse.LONG) else ""
        if not length and pulse:
            length = f", {_enum_name(Pulse, pulse)}" if pulse == Pulse.PERSISTENT else f", qualifier {pulse}"
        return f"{selects} {states(octet & elements.STATE_MASK)}{length}"

    return describe


def _set_point(octet: int) -> str:
    level = octet & elements.QL_MASK
    return ("select" if octet & elements.SELECT else "execute") + (f", qualifier {level}" if level else "")


def _interrogation(octet: int) -> str:
    if octet == elements.QOI_STATION:
        return "station"
    group = octet - elements.QOI_STATION
    return f"group {group}" if 1 <= group <= 16 else f"qualifier {octet}"


def _counters(octet: int) -> str:
    request = octet & elements.RQT_MASK
    which = "general" if request == elements.QCC_GENERAL else f"group {request}"
    return f"{which} {_enum_name(Freeze, octet >> elements.FREEZE_SHIFT)}"


def _hexadecimal(digits: int) -> Callable[[int], str]:
    return lambda value: f"0x{value:0{digits}x}"


def _label(name: str) -> Callable[[int], str]:
    return lambda value: f"{name} {value}"


def _action(verb: str, kind: Any) -> Callable[[int], str]:
    """Return a formatter for SCQ, LSQ and AFQ, which shows the action followed by any error code."""

    def describe(octet: int) -> str:
        error = octet >> 4
        return f"{verb} {_enum_name(kind, octet & ACTION_MASK)}" + (
            f", {_enum_name(Fault, error)}" if error else ""
        )

    return describe


def _length(octets: bytes) -> str:
    return f"{int.from_bytes(octets, 'little')} octets"


_FORMATTERS: Final[Mapping[str, Callable[[Any], str]]] = MappingProxyType(
    {
        "siq": _single,
        "diq": _double,
        "vti": _step,
        "qds": describe_descriptor,
        "qdp": lambda octet: describe_descriptor(octet & 0xF8),
        "bsi": _hexadecimal(8),
        "nva": lambda value: f"{elements.nva_to_fraction(value):g}",
        "sva": str,
        "value": lambda value: f"{value:.7g}",
        "counter": str,
        "bcr": _counter,
        "status": _hexadecimal(4),
        "changes": lambda value: f"changed 0x{value:04x}",
        "sep": _protection,
        "spe": lambda octet: f"start events 0x{octet:02x}",
        "oci": lambda octet: f"output circuits 0x{octet:02x}",
        "elapsed": lambda value: f"{value} ms",
        "time": describe_time_tag,
        "start": lambda octets: f"from {describe_time_tag(octets)}",
        "stop": lambda octets: f"to {describe_time_tag(octets)}",
        "sco": _command(lambda state: "on" if state & 1 else "off"),
        "dco": _command(lambda state: _enum_name(DoublePoint, state)),
        "rco": _command(lambda state: _enum_name(Step, state)),
        "qos": _set_point,
        "coi": lambda octet: f"cause {octet & 0x7F}{' after a change of parameters' if octet & 0x80 else ''}",
        "qoi": _interrogation,
        "qcc": _counters,
        "fbp": _hexadecimal(4),
        "tsc": _label("counter"),
        "qrp": _label("qualifier"),
        "qpm": lambda octet: f"kind {octet & 0x3F}, LPC {octet >> 6 & 1}, POP {octet >> 7}",
        "qpa": _label("qualifier"),
        "nof": _label("file"),
        "nos": _label("section"),
        "lof": _length,
        "frq": _label("FRQ"),
        "srq": _label("SRQ"),
        "scq": _action("call:", Call),
        "lsq": _action("end of", LastQualifier),
        "chs": _label("checksum"),
        "afq": _action("ack:", AcknowledgeQualifier),
        "sof": lambda octet: f"SOF 0x{octet:02x}",
        "segment": lambda data: f"{len(data)} octets {_octets(data)}".rstrip(),
    }
)
