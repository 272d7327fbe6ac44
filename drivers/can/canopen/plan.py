"""The compiled configuration of a CANopen node: which tag maps to which object. No I/O."""

from __future__ import annotations

from typing import Final

import msgspec

from drivers.can.canopen.address import EmergencyPart
from drivers.can.canopen.eds import EdsObject
from drivers.can.canopen.keys import CanopenKeys
from drivers.can.canopen.pdo import ObjectKey, Pdo
from drivers.can.wire.canopen.data_types import DataType
from gateway.core.point import Value, ValueType

_FLOAT_BITS: Final = 53


class ObjectTag(msgspec.Struct, frozen=True, kw_only=True):
    """A tag that maps to an object of the node."""

    name: str
    column: int
    place: ObjectKey
    data_type: DataType
    type: ValueType
    scan: str
    described: EdsObject | None = None

    @property
    def exceeds_float(self) -> bool:
        """Whether the object has integer values that a float would round."""
        return self.data_type.kind in {"int", "uint"} and self.data_type.bits > _FLOAT_BITS

    def decode_value(self, data: bytes) -> Value:
        """Decode the tag's value from SDO data. Raises ValueError if the data does not match its type."""
        value = self.data_type.decode(data)
        return int(value) if isinstance(value, bool) and self.type is not ValueType.BOOL else value

    def __str__(self) -> str:
        return f"0x{self.place[0]:04X}/{self.place[1]}"


class NodePlan(msgspec.Struct, frozen=True, kw_only=True):
    """The compiled plan of one node and its tags."""

    device: str
    number: int
    keys: CanopenKeys
    columns: tuple[int, ...]  # the columns of all its tags
    objects: tuple[ObjectTag, ...]
    state_tags: dict[str, int]  # name → column
    emergencies: tuple[tuple[int, EmergencyPart], ...]  # column and the part of the message that it holds
    periods_ns: dict[str, int]  # by scan class
    sent: tuple[Pdo, ...] | None  # PDOs from the data sheet; None to read them from the node
    received: tuple[Pdo, ...] | None
    vendor: int  # vendor id in the data sheet; 0 without one
    is_silent: bool  # the gateway only listens, and sends it no requests
