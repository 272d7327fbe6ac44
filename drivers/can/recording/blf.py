"""Reader and writer for CANalyzer and CANoe binary recordings (.blf).

A file is a header followed by individually compressed containers of objects. An object may continue in the
next container.
"""

from __future__ import annotations

import datetime
import struct
import zlib
from collections.abc import Iterator
from typing import BinaryIO, Final

from drivers.can.recording.recorded import (
    LENGTH_CODES,
    FrameReader,
    ReaderNotes,
    Recorded,
    channel_number,
    wall_ns,
)
from drivers.can.wire.frame import (
    BIT_RATE_SWITCH,
    ERROR,
    ERROR_STATE,
    EXTENDED,
    EXTENDED_MASK,
    FD,
    FD_LENGTHS,
    REMOTE,
)

SIGNATURE: Final = b"LOGG"
_OBJECT: Final = b"LOBJ"

_HEAD: Final = struct.Struct("<4sL8B QQLL 8H 8H")
_HEAD_BYTES: Final = 144
_OBJECT_HEAD: Final = struct.Struct("<4sHHLL")  # signature, header size, header version, size, type
_OBJECT_TIME: Final = struct.Struct("<LHHq")  # time unit, …, time since the start
_CONTAINER: Final = struct.Struct("<H6xL4x")  # compression method, uncompressed size
_CLASSIC: Final = struct.Struct("<HBBL8s")  # channel, flags, length, identifier, data
_FD_MESSAGE: Final = struct.Struct("<HBBLLBBB5x")  # as above, then FD flags and length
_FD_MESSAGE_64: Final = struct.Struct("<BBBBLLLLLLLHBBL")

_LOG_CONTAINER: Final = 10
_CAN_MESSAGE: Final = frozenset({1, 86})
_CAN_ERROR: Final = frozenset({2, 73})
_CAN_FD_MESSAGE: Final = 100
_CAN_FD_MESSAGE_64: Final = 101

_TEN_MICROSECONDS: Final = 1
_NANOSECONDS: Final = 2
_DEFLATED: Final = 2
_IDENTIFIER: Final = EXTENDED | EXTENDED_MASK
_IS_SENT: Final = 1
_IS_REMOTE: Final = 0x80

_OBJECT_BYTES_MAX: Final = 1 << 20  # a CAN frame needs 200 bytes; other objects may be images
_CONTAINER_BYTES_MAX: Final = 64 << 20  # typically 128 KiB
_FLUSH_BYTES: Final = 128 << 10
_CHUNK_BYTES: Final = 64 << 10


def read(file: BinaryIO, notes: ReaderNotes, zone: datetime.tzinfo) -> FrameReader:
    """Yield the frames in file order, skipping other objects. A truncated file is read as far as possible."""
    head = file.read(_HEAD.size)
    if len(head) < _HEAD.size:
        notes.skip("head", f"{len(head)} bytes", f"{_HEAD.size}")
        return
    fields = _HEAD.unpack(head)
    file.seek(fields[1])
    start_ns = _system_time(fields[14:22], zone)
    notes.uses_zone = notes.has_date = bool(start_ns)
    rest = b""
    for content in _containers(file, notes):
        data = rest + content
        position = 0
        while (position := data.find(_OBJECT, position)) >= 0:
            if position + _OBJECT_HEAD.size > len(data):
                break
            _, head_size, _, size, kind = _OBJECT_HEAD.unpack_from(data, position)
            if size < head_size or size > _OBJECT_BYTES_MAX:
                notes.skip(f"object of type {kind}", f"a length of {size}", "a valid object size")
                position += 4
                continue
            if position + size > len(data):
                break
            if kind in _CAN_MESSAGE or kind >= _CAN_FD_MESSAGE or kind in _CAN_ERROR:
                frame = _frame(data, position, head_size, size, kind, start_ns)
                if frame is not None:
                    yield frame
            position += size
        rest = data[position:] if position >= 0 else data[-3:]


def _containers(file: BinaryIO, notes: ReaderNotes) -> Iterator[bytes]:
    """Yield the uncompressed content of each container. Objects outside a container are yielded unchanged."""
    while head := file.read(_OBJECT_HEAD.size):
        if len(head) < _OBJECT_HEAD.size or not head.startswith(_OBJECT):
            notes.skip(f"byte {file.tell() - len(head)}", head[:4].hex(" "), "LOBJ; the rest is skipped")
            return
        _, _, _, size, kind = _OBJECT_HEAD.unpack(head)
        if not _OBJECT_HEAD.size <= size <= _CONTAINER_BYTES_MAX:
            notes.skip(f"byte {file.tell()}", f"an object of {size} bytes", f"at most {_CONTAINER_BYTES_MAX}")
            return
        content = file.read(size - _OBJECT_HEAD.size)
        is_truncated = len(content) < size - _OBJECT_HEAD.size
        if kind != _LOG_CONTAINER:
            yield head + content
        elif len(content) >= _CONTAINER.size:
            compression, _ = _CONTAINER.unpack_from(content)
            packed = content[_CONTAINER.size :]
            yield _inflate(packed, notes) if compression == _DEFLATED else packed
        if is_truncated:
            notes.skip("end", f"{len(content)} bytes", f"{size - _OBJECT_HEAD.size}: the file is truncated")
            return
        file.read(size % 4)


def _inflate(packed: bytes, notes: ReaderNotes) -> bytes:
    """Decompress as much of a container as possible."""
    inflater = zlib.decompressobj()
    content = b""
    try:
        for start in range(0, len(packed), _CHUNK_BYTES):
            remaining = _CONTAINER_BYTES_MAX + 1 - len(content)
            content += inflater.decompress(packed[start : start + _CHUNK_BYTES], remaining)
            if len(content) > _CONTAINER_BYTES_MAX:
                notes.skip("container", "an oversized container", f"at most {_CONTAINER_BYTES_MAX} bytes")
                return b""
    except zlib.error as error:
        notes.skip("container", str(error), "compressed frames")
    return content


def _frame(data: bytes, at: int, head_size: int, size: int, kind: int, start_ns: int) -> Recorded | None:
    unit, _, _, time = _OBJECT_TIME.unpack_from(data, at + _OBJECT_HEAD.size)
    time_ns = start_ns + (time * 10_000 if unit == _TEN_MICROSECONDS else time)
    body = at + head_size
    if kind in _CAN_MESSAGE:
        channel, flags, length, identifier, content = _CLASSIC.unpack_from(data, body)
        identifier &= _IDENTIFIER
        if flags & _IS_REMOTE:
            identifier, content = identifier | REMOTE, b""
        return Recorded(
            (identifier, content[: min(length, 8)], time_ns), str(channel), bool(flags & _IS_SENT)
        )
    if kind in _CAN_ERROR:
        return Recorded((ERROR, b"", time_ns), str(int.from_bytes(data[body : body + 2], "little")))
    if kind == _CAN_FD_MESSAGE:
        channel, flags, _, identifier, _, _, fd_flags, length = _FD_MESSAGE.unpack_from(data, body)
        identifier = identifier & _IDENTIFIER | _fd_flags(fd_flags & 1, fd_flags & 2, fd_flags & 4)
        if flags & _IS_REMOTE:
            identifier |= REMOTE
        start, is_sent = body + _FD_MESSAGE.size, flags & _IS_SENT
    elif kind == _CAN_FD_MESSAGE_64:
        channel, _, length, _, identifier, _, fd_flags, *_, is_sent, extra, _ = _FD_MESSAGE_64.unpack_from(
            data, body
        )
        fd = _fd_flags(fd_flags & 1 << 12, fd_flags & 1 << 13, fd_flags & 1 << 14)
        identifier = identifier & _IDENTIFIER | fd
        if fd_flags & 1 << 4:
            identifier |= REMOTE
        start = body + _FD_MESSAGE_64.size
        # The object may hold fewer bytes than the frame had; the missing ones are 0.
        size = extra or size
    else:
        return None
    length = min(length, 64)
    content = (
        b"" if identifier & REMOTE else data[start : min(start + length, at + size)].ljust(length, b"\0")
    )
    return Recorded((identifier, content, time_ns), str(channel), bool(is_sent))


def _fd_flags(is_fd: int, is_switched: int, is_passive: int) -> int:
    if not is_fd:
        return 0
    return FD | (BIT_RATE_SWITCH if is_switched else 0) | (ERROR_STATE if is_passive else 0)


def _system_time(fields: tuple[int, ...], zone: datetime.tzinfo) -> int:
    """Convert a Windows SYSTEMTIME to ns since 1970, or return 0 if it is invalid.

    The fields are year, month, day of the week, day, hour, minute, second and millisecond.
    """
    year, month, _, day, hour, minute, second, millisecond = fields
    try:
        date = datetime.datetime(year, month, day, hour, minute, second, millisecond * 1000, tzinfo=zone)
    except ValueError:
        return 0
    return wall_ns(date)


class BlfWriter:
    """Writes `.blf` files in containers of at most 128 KiB. The file is valid after each `flush`."""

    def __init__(self, file: BinaryIO, zone: datetime.tzinfo) -> None:
        self._file: Final = file
        self._zone: Final = zone
        self._start_ns: int | None = None
        self._last_ns: int = 0
        self._objects: list[bytes] = []
        self._buffered_bytes: int = 0
        self._uncompressed_bytes: int = _HEAD_BYTES
        self._count: int = 0
        self._write_head()

    def write(self, recorded: Recorded) -> None:
        """Add one frame to the current container."""
        (identifier, data, time_ns), channel, is_sent = recorded
        if self._start_ns is None:
            self._start_ns = time_ns // 1_000_000 * 1_000_000
        self._last_ns = time_ns
        number = channel_number(channel)
        flags = (_IS_SENT if is_sent else 0) | (_IS_REMOTE if identifier & REMOTE else 0)
        can_id = identifier & _IDENTIFIER
        if identifier & ERROR:
            kind, body = 73, struct.pack("<H30x", number)
        elif identifier & FD:
            fd_flags = 1 | 2 * bool(identifier & BIT_RATE_SWITCH) | 4 * bool(identifier & ERROR_STATE)
            code = LENGTH_CODES[len(data)]
            head = _FD_MESSAGE.pack(number, flags, code, can_id, 0, 0, fd_flags, FD_LENGTHS[code])
            kind, body = _CAN_FD_MESSAGE, head + data.ljust(64, b"\0")
        else:
            kind, body = 1, _CLASSIC.pack(number, flags, len(data), can_id, data)
        head_size = _OBJECT_HEAD.size + _OBJECT_TIME.size
        self._objects += (
            _OBJECT_HEAD.pack(_OBJECT, head_size, 1, head_size + len(body), kind),
            _OBJECT_TIME.pack(_NANOSECONDS, 0, 0, max(time_ns - self._start_ns, 0)),
            body,
            bytes(len(body) % 4),
        )
        self._count += 1
        self._buffered_bytes += head_size + len(body) + len(body) % 4
        if self._buffered_bytes >= _FLUSH_BYTES:
            self._write_container()

    def _write_container(self) -> None:
        content = b"".join(self._objects)
        self._objects.clear()
        self._buffered_bytes = 0
        if not content:
            return
        packed = zlib.compress(content, 6)
        size = _OBJECT_HEAD.size + _CONTAINER.size + len(packed)
        self._file.write(
            _OBJECT_HEAD.pack(_OBJECT, _OBJECT_HEAD.size, 1, size, _LOG_CONTAINER)
            + _CONTAINER.pack(_DEFLATED, len(content))
            + packed
            + bytes(size % 4)
        )
        self._uncompressed_bytes += _OBJECT_HEAD.size + _CONTAINER.size + len(content)

    def _write_head(self) -> None:
        end = self._file.seek(0, 2)
        self._file.seek(0)
        head = _HEAD.pack(
            SIGNATURE,
            _HEAD_BYTES,
            *(5, 0, 0, 0, 2, 6, 8, 1),
            max(end, _HEAD_BYTES),
            self._uncompressed_bytes,
            self._count,
            0,
            *self._fields(self._start_ns or 0),
            *self._fields(self._last_ns),
        )
        self._file.write(head.ljust(_HEAD_BYTES, b"\0"))
        self._file.seek(0, 2)

    def _fields(self, ns: int) -> tuple[int, ...]:
        if not ns:
            return (0,) * 8
        moment = datetime.datetime.fromtimestamp(ns // 1_000_000_000, self._zone)
        clock = (moment.hour, moment.minute, moment.second, ns // 1_000_000 % 1000)
        return (moment.year, moment.month, moment.isoweekday() % 7, moment.day, *clock)

    def flush(self) -> None:
        """Write the current container, update the header and flush the file."""
        self._write_container()
        self._write_head()
        self._file.flush()

    def close(self) -> None:
        """Flush and close the file."""
        self.flush()
        self._file.close()
