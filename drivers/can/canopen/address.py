"""CANopen tag addresses: an object by index or name, the node's state, or its emergency messages.

`0x6041/0:uint16` is an object with its data type, `0x6041/0` takes the type from the node's EDS, and
`eds:Statusword` is an object by its EDS name. `nmt` is the node's state, and `emcy` its last emergency
message.
"""

from __future__ import annotations

import re
from typing import Final, Literal, TypeAlias

import msgspec

from drivers.can.wire.canopen.data_types import DATA_TYPES
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.values import fault
from gateway.core.point import ValueType

EmergencyPart: TypeAlias = Literal["text", "code", "register", "data"]

_OBJECT: Final = re.compile(r"0[xX](?P<index>[0-9A-Fa-f]{1,8})/(?P<sub>[^:]*)(?::(?P<type>.*))?", re.DOTALL)
_SUBINDEX: Final = re.compile(r"0[xX][0-9A-Fa-f]{1,2}|[0-9]{1,3}", re.ASCII)
_EMERGENCY: Final[dict[str, EmergencyPart]] = {
    "emcy": "text",
    "emcy:code": "code",
    "emcy:register": "register",
    "emcy:data": "data",
}
_TYPES: Final = {
    "bool": ValueType.BOOL,
    "int": ValueType.INT,
    "uint": ValueType.INT,
    "float": ValueType.FLOAT,
    "string": ValueType.STRING,
    "unicode": ValueType.STRING,
    "bytes": ValueType.BYTES,
}


class ObjectAddress(msgspec.Struct, frozen=True):
    """An object in the node's dictionary. Without `type`, the data type comes from the EDS."""

    index: int
    subindex: int
    type: str = ""  # a key of DATA_TYPES

    def value_type(self) -> ValueType | None:
        """Return the value type, or None if only the EDS specifies it. The tag's own `type` then applies."""
        return _TYPES[DATA_TYPES[self.type].kind] if self.type else None

    def __str__(self) -> str:
        return f"0x{self.index:04X}/{self.subindex}" + (f":{self.type}" if self.type else "")


class NamedObject(msgspec.Struct, frozen=True):
    """An object by its name in the node's EDS: `eds:Statusword`, `eds:Identity object.Vendor-ID`."""

    name: str

    def value_type(self) -> ValueType | None:
        """Return None, because only the EDS specifies the type."""
        return None

    def __str__(self) -> str:
        return f"eds:{self.name}"


class NodeState(msgspec.Struct, frozen=True):
    """The NMT state of the node as text, such as `operational`. Writing it sends an NMT command."""

    def value_type(self) -> ValueType:
        """Return the string type."""
        return ValueType.STRING

    def __str__(self) -> str:
        return "nmt"


class Emergency(msgspec.Struct, frozen=True):
    """The last emergency message of the node, or a part of it."""

    part: EmergencyPart

    def value_type(self) -> ValueType:
        """Return the value type of the selected part."""
        kinds = {"text": ValueType.STRING, "data": ValueType.BYTES}
        return kinds.get(self.part, ValueType.INT)

    def __str__(self) -> str:
        return "emcy" if self.part == "text" else f"emcy:{self.part}"


CanopenAddress: TypeAlias = ObjectAddress | NamedObject | NodeState | Emergency


def parse(text: str) -> CanopenAddress | None:
    """Parse a CANopen address.

    Return None if it is for another protocol; raise a validation error if invalid.
    """
    if text == "nmt":
        return NodeState()
    if text in _EMERGENCY:
        return Emergency(_EMERGENCY[text])
    if text.startswith("emcy:"):
        raise fault(format_value(text), choice(text, _EMERGENCY))
    if text.startswith("eds:"):
        name = text.removeprefix("eds:").strip()
        if not name:
            raise fault(format_value(text), "the name of an object in the EDS, such as eds:Statusword")
        return NamedObject(name)
    match = _OBJECT.fullmatch(text)
    if match is None:
        return None
    index, subindex, data_type = int(match["index"], 16), match["sub"].strip(), (match["type"] or "").strip()
    if not 0 < index <= 0xFFFF:
        raise fault(f"the index 0x{match['index']} in {format_value(text)}", "an index from 0x0001 to 0xFFFF")
    if not _SUBINDEX.fullmatch(subindex) or int(subindex, 0 if subindex[:2] in {"0x", "0X"} else 10) > 255:
        raise fault(
            f"the subindex {format_value(subindex)} in {format_value(text)}", "a subindex from 0 to 255"
        )
    if match["type"] is not None and data_type not in DATA_TYPES:
        raise fault(
            f"the data type {format_value(data_type)} in {format_value(text)}", choice(data_type, DATA_TYPES)
        )
    return ObjectAddress(index, int(subindex, 16 if subindex[:2] in {"0x", "0X"} else 10), data_type)
