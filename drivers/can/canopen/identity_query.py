"""The objects that are read once when a node comes online: its fault state and its identity."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from drivers.can.canopen.pdo import ObjectKey
from drivers.can.wire.canopen.data_types import DATA_TYPES
from drivers.can.wire.canopen.emergency import EmergencyMessage
from drivers.can.wire.canopen.sdo_client import SdoResult

ERROR_REGISTER: Final[ObjectKey] = (0x1001, 0)
LAST_ERROR: Final[ObjectKey] = (0x1003, 1)
VENDOR: Final[ObjectKey] = (0x1018, 1)
GENERIC_ERROR: Final = 0x1000  # used for a node that keeps no error list

_NAMES: Final[Mapping[ObjectKey, tuple[str, Callable[[bytes], str]]]] = {
    VENDOR: ("vendor", lambda data: f"0x{int.from_bytes(data, 'little'):08X}"),
    (0x1018, 2): ("product", lambda data: f"0x{int.from_bytes(data, 'little'):08X}"),
    (0x1018, 3): ("revision", lambda data: f"0x{int.from_bytes(data, 'little'):08X}"),
    (0x1018, 4): ("serial", lambda data: str(int.from_bytes(data, "little"))),
    (0x1008, 0): ("name", lambda data: str(DATA_TYPES["string"].decode(data))),
    (0x100A, 0): ("version", lambda data: str(DATA_TYPES["string"].decode(data))),
}


class IdentityQuery:
    """Reads a node's fault state and identity.

    Read the object at `next_object` and pass the result to `handle_result`, until `next_object` is None.
    """

    def __init__(self) -> None:
        self.identity: Final[dict[str, str]] = {}
        self.vendor = 0
        self.fault: EmergencyMessage | None = None  # the most recent fault; code 0 means no fault
        self._register = 0
        self._pending_objects: Final = [ERROR_REGISTER, *_NAMES]

    @property
    def next_object(self) -> ObjectKey | None:
        """The next object to read, or None when finished."""
        return self._pending_objects[0] if self._pending_objects else None

    def handle_result(self, result: SdoResult) -> None:
        """Process the result of reading the object at `next_object`, which may be an abort."""
        key = self._pending_objects.pop(0)
        number = int.from_bytes(result.data, "little")
        if key == ERROR_REGISTER:
            if number:
                self._register = number
                self._pending_objects.insert(0, LAST_ERROR)
            elif not result.abort:
                self.fault = EmergencyMessage(0, 0, b"")
        elif key == LAST_ERROR:
            self.fault = EmergencyMessage(number & 0xFFFF or GENERIC_ERROR, self._register, b"")
        elif not result.abort and any(result.data):
            name, text = _NAMES[key]
            self.identity[name] = text(result.data)
            if key == VENDOR:
                self.vendor = number
