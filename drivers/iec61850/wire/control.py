"""The structures of the control services (IEC 61850-8-1 §20). Functions raise ValueError."""

from __future__ import annotations

from typing import Final

from drivers.iec61850.wire import data
from drivers.iec61850.wire.data import DataType
from drivers.iec61850.wire.mms import Name
from gateway.kit.driver import DOUBLE_ON, ber

MODELS: Final = range(1, 5)
DIRECT, SELECT, DIRECT_ENHANCED, SELECT_ENHANCED = MODELS
ORIGINATOR: Final = b"gateway"  # short, because a long orIdent restarts some relays
_ORIGINS: Final = ("bay", "station", "remote", "automatic-bay", "automatic-station", "automatic-remote")
NO_CAUSE: Final = "no cause given"
_CAUSES: Final = (
    NO_CAUSE, "not supported", "blocked by the switching hierarchy (local or remote)",
    "the selection failed", "invalid position", "the position is already reached",
    "a parameter changed during the execution", "the step limit is reached", "blocked by the mode",
    "blocked by the process", "blocked by interlocking", "blocked by the synchrocheck",
    "a command is already in execution", "blocked by the health", "another control is in use (1 of n)",
    "aborted by a cancellation", "the time limit is over", "aborted by a trip", "the object is not selected",
    "the object is already selected", "no access authority", "ended with an overshoot",
    "aborted because of a deviation", "aborted by a loss of communication", "blocked by a command",
    NO_CAUSE, "inconsistent parameters", "locked by another client",
)  # fmt: skip


def encode_value(kind: DataType | None, tag_type: str, value: float) -> bytes:
    """Encode the ctlVal for a tag's value, if the tag's type and the relay's type mean the same."""
    if kind is None:
        raise ValueError("the control has no ctlVal")
    if kind.tag == data.BOOLEAN and tag_type in {"bool", "double"}:
        return data.encode_bool(value == DOUBLE_ON if tag_type == "double" else value)
    if kind.tag == data.BITS and kind.size == 2 and tag_type == "step":
        return data.encode_code(int(value))
    if tag_type in {"int", "float"}:
        if kind.tag == data.STRUCTURE and kind.size == 1:  # an AnalogueValue
            return data.encode_structure([encode_value(kind.members[0][1], tag_type, value)])
        if kind.tag == data.FLOAT:
            try:
                return data.encode_float(value, kind.size)
            except OverflowError:
                raise ValueError(f"found {value!r}, expected a 32-bit float") from None
        if kind.tag in {data.INTEGER, data.UNSIGNED}:
            count = 1 << min(kind.size or 32, 64)
            low = -count // 2 if kind.tag == data.INTEGER else 0
            if value != int(value) or not low <= value < low + count:
                raise ValueError(f"found {value!r}, expected an integer from {low} to {low + count - 1}")
            return ber.encode(kind.tag, int(value))
    raise ValueError(f"found a control that takes {kind.name}, expected one for type: {tag_type}")


def encode(kind: DataType, value: bytes, *, origin: str, number: int, time: bytes, checks: int) -> bytes:
    """Encode Oper, SBOw or Cancel with the members of the relay's type, in its order."""
    members = {
        "ctlVal": value,
        "operTm": ber.encode(data.UTC_TIME, bytes(8)),  # at once
        "orCat": ber.encode(data.INTEGER, _ORIGINS.index(origin) + 1),
        "orIdent": ber.encode(data.OCTETS, ORIGINATOR),
        "ctlNum": ber.encode(data.UNSIGNED, number),
        "T": time,
        "Test": data.encode_bool(False),
        "Check": data.encode_bits(checks, 2),
    }

    def build(name: str, member: DataType) -> bytes:
        if name in {"", "origin"}:
            return data.encode_structure([build(*inner) for inner in member.members])
        if name not in members:
            raise ValueError(f"the control has the unknown member {name[:32]!r}")
        if name == "T" and member.tag == data.BINARY_TIME:  # early relays of edition 1
            days, rest_ms = divmod(data.time_ns(time[2:]) // 10**6, 86_400_000)
            return ber.encode(member.tag, rest_ms.to_bytes(4) + max(0, days - 5113).to_bytes(2))
        return members[name]

    return build("", kind)


def parse_error(content: bytes) -> tuple[Name, int, str]:
    """Return the control's variable, the ctlNum and the cause in words of a LastApplError."""
    (_, reference), _, _, (_, number), (_, cause) = ber.split(content)
    domain, _, item = reference.decode("latin-1").partition("/")
    code = data.integer(cause)
    words = _CAUSES[code] if 0 <= code < len(_CAUSES) else f"cause {code}"
    return (domain, "$".join(item.split("$")[:3])), int.from_bytes(number), words


def number_of(types: DataType, content: bytes) -> int | None:
    """Return the ctlNum in the Oper of a termination, if it has one."""
    kind = types.find(("Oper",))
    for (name, _), (_, value) in zip(kind.members if kind else (), ber.split(content), strict=False):
        if name == "ctlNum":
            return int.from_bytes(value)
    return None
