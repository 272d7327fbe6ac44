"""The interfaces through which an application provides data to a Modbus server.

Bits are packed least significant first, and registers are two bytes each. Methods are only called with ranges
within 0..65535 and the standard's limits, for units accepted by `has_unit`. They must not block, and return
either the result or an exception code.
"""

from __future__ import annotations

from typing import NamedTuple, Protocol

from drivers.modbus.wire.pdu import ExceptionCode, Table
from drivers.modbus.wire.pdu_files import FileRecord


class DeferredWrite(NamedTuple):
    """A deferred write. The response is sent once its result is passed to `ServerSession.conclude`."""

    token: object


class DataModel(Protocol):
    """Access to the four Modbus data tables, clause 4.3."""

    def has_unit(self, unit: int) -> bool:
        """Return whether the server serves `unit`."""
        ...

    def read_bits(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        """Read coils or discrete inputs as (count + 7) // 8 bytes, padded with zero bits."""
        ...

    def read_registers(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        """Read holding or input registers as count * 2 bytes, without side effects."""
        ...

    def write_bits(
        self, unit: int, start: int, count: int, data: bytes
    ) -> ExceptionCode | DeferredWrite | None:
        """Write coils atomically."""
        ...

    def write_registers(self, unit: int, start: int, data: bytes) -> ExceptionCode | DeferredWrite | None:
        """Write holding registers atomically."""
        ...


class Files(Protocol):
    """File records, clauses 6.14 and 6.15."""

    def read_file(self, unit: int, file: int, record: int, count: int) -> bytes | ExceptionCode:
        """Read `count` registers of a file from `record`, within 0..9999, as count * 2 bytes."""
        ...

    def write_files(self, unit: int, records: tuple[FileRecord, ...]) -> ExceptionCode | None:
        """Write file records atomically."""
        ...


class Queues(Protocol):
    """FIFO queues, clause 6.18."""

    def read_queue(self, unit: int, address: int) -> bytes | ExceptionCode:
        """Return the registers in the queue at `address`, oldest first, without removing them."""
        ...
