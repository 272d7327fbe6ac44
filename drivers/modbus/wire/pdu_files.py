"""Parsing of PDUs for file records (functions 20, 21) and FIFO queues (24).

MODBUS Application Protocol Specification V1.1b3, clauses 6.14, 6.15 and 6.18.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from drivers.modbus.wire.pdu import PDU_SIZE_MAX, ExceptionCode
from gateway.core.errors import RemoteProtocolError

RECORD_COUNT: Final = 10_000  # records 0..9999 in each file
REFERENCE_TYPE: Final = 6
READ_BYTES_MAX: Final = 0xF5  # byte count of a read request: 35 sub-requests
WRITE_BYTES_MAX: Final = 0xFB  # byte count of a write request
FIFO_MAX: Final = 31  # registers in a queue, clause 6.18
_SUB_REQUEST: Final = struct.Struct(">BHHH")
_WORD: Final = struct.Struct(">H")
_DATA_SIZE_MAX: Final = PDU_SIZE_MAX - 2


class FileSpan(NamedTuple):
    """A range in a file: `record` is its start, 0..9999, and `registers` its length."""

    file: int
    record: int
    registers: int


class FileRecord(NamedTuple):
    """Register data to write to a file starting at `record`, two bytes per register."""

    file: int
    record: int
    data: bytes


# --- responses ---------------------------------------------------------------------------------------------


def file_records(request: bytes, data: bytes) -> tuple[bytes, ...]:
    """Return the registers of each requested span. `data` follows the response's function code and length.

    Raises `RemoteProtocolError` if a part has the wrong length or reference type.
    """
    records: list[bytes] = []
    at = 0
    for number, (_, _, count) in enumerate(_spans(request), 1):
        size = 2 * count
        head = data[at : at + 2]
        if head != bytes((size + 1, REFERENCE_TYPE)):
            raise RemoteProtocolError(
                f"file record, part {number}: found length and type {head.hex(' ') or 'nothing'}, "
                f"expected {size + 1:02x} 06"
            )
        records.append(data[at + 2 : at + 2 + size])
        at += 2 + size
    if at != len(data):
        raise RemoteProtocolError(f"file record: found {len(data)} bytes, expected {at}")
    return tuple(records)


def fifo_queue(data: bytes) -> bytes:
    """Return a queue's registers, two bytes each, oldest first. `data` follows the function code.

    Raises `RemoteProtocolError` if byte count, FIFO count and length disagree, or the count exceeds 31.
    """
    if len(data) >= 4:
        size, count = _WORD.unpack_from(data)[0], _WORD.unpack_from(data, 2)[0]
        if size == len(data) - 2 == 2 + 2 * count and count <= FIFO_MAX:
            return data[4:]
    raise RemoteProtocolError(
        f"FIFO queue: found {len(data)} bytes {data[:4].hex(' ')}, expected a byte count of "
        f"2 + 2 * FIFO count, a FIFO count of 0..{FIFO_MAX}, and the registers"
    )


# --- requests, parsed by a server --------------------------------------------------------------------------


def parse_read(pdu: bytes) -> tuple[FileSpan, ...] | ExceptionCode:
    """Parse a function 20 request, or return the exception code that rejects it: clause 6.14, figure 24."""
    size = len(pdu) - 2
    if not 7 <= size <= READ_BYTES_MAX or pdu[1] != size or size % _SUB_REQUEST.size:
        return ExceptionCode.ILLEGAL_DATA_VALUE
    if any(not _is_legal(*_SUB_REQUEST.unpack_from(pdu, at)) for at in range(2, len(pdu), _SUB_REQUEST.size)):
        return ExceptionCode.ILLEGAL_DATA_ADDRESS
    spans = _spans(pdu)
    if sum(2 + 2 * span.registers for span in spans) > _DATA_SIZE_MAX:
        return ExceptionCode.ILLEGAL_DATA_VALUE
    return spans


def parse_write(pdu: bytes) -> tuple[FileRecord, ...] | ExceptionCode:
    """Parse a function 21 request, or return the exception code that rejects it: clause 6.15.

    The byte count may be 9..251 as in the clause's table; its figure 25 shows the limits of function 20.
    """
    if not 9 <= len(pdu) - 2 <= WRITE_BYTES_MAX or pdu[1] != len(pdu) - 2:
        return ExceptionCode.ILLEGAL_DATA_VALUE
    records: list[FileRecord] = []
    legal = True
    at = 2
    while at < len(pdu):
        if len(pdu) - at < _SUB_REQUEST.size:
            return ExceptionCode.ILLEGAL_DATA_VALUE
        kind, file, record, count = _SUB_REQUEST.unpack_from(pdu, at)
        at += _SUB_REQUEST.size
        data = pdu[at : at + 2 * count]
        if len(data) != 2 * count:
            return ExceptionCode.ILLEGAL_DATA_VALUE
        at += 2 * count
        legal = legal and _is_legal(kind, file, record, count)
        records.append(FileRecord(file, record, data))
    return tuple(records) if legal else ExceptionCode.ILLEGAL_DATA_ADDRESS


def _spans(request: bytes) -> tuple[FileSpan, ...]:
    return tuple(
        FileSpan(*_SUB_REQUEST.unpack_from(request, at)[1:])
        for at in range(2, len(request), _SUB_REQUEST.size)
    )


def _is_legal(kind: int, file: int, record: int, count: int) -> bool:
    return kind == REFERENCE_TYPE and file > 0 and count > 0 and record + count <= RECORD_COUNT
