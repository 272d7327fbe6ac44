"""Reading holding registers with function 23, which always writes too."""

from __future__ import annotations

from typing import NamedTuple

from drivers.modbus.wire import pdu
from drivers.modbus.wire.pdu import FunctionCode


class ScratchWrite(NamedTuple):
    """The constant that each read of a device writes, and the register that the user has named for it."""

    address: int
    value: int

    def combined_with(self, request: bytes) -> bytes:
        """Return a read of holding registers as function 23, and any other request unchanged."""
        if request[0] != FunctionCode.READ_HOLDING_REGISTERS:
            return request
        _function, start, count = pdu.ADDRESS_AND_WORD.unpack(request)
        return pdu.read_write_multiple_registers(
            read_start=start, read_count=count, write_start=self.address, data=self.value.to_bytes(2, "big")
        )
