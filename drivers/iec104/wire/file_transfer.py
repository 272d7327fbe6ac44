"""The sending side of a file transfer, without I/O (IEC 60870-5-101 §7.4.11).

It is the counterpart of `files.FileReceiver`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.files import (
    ACTION_MASK,
    LAST_ENTRY,
    NOT_READY,
    AcknowledgeQualifier,
    Call,
    LastQualifier,
    checksum,
)
from drivers.iec104.wire.terms import Cause, TypeId

SECTION_SIZE: Final = 0x4000  # a section is sent, and resent after a rejection, as a unit


def file_ready(request: Asdu, size: int | None) -> Asdu:
    """Build F_FR_NA_1, the response to a file selection.

    `size` is None if the file does not exist or is unavailable.
    """
    columns = (
        request.column("nof"),
        ((size or 0).to_bytes(3, "little"),),
        (NOT_READY if size is None else 0,),
    )
    return _response(request, TypeId.F_FR_NA_1, columns)


def directory(request: Asdu, files: Sequence[tuple[int, int, bytes]], *, room: int) -> Iterator[Asdu]:
    """Yield the F_DR_TA_1 ASDUs that respond to a directory call.

    The last file is marked, as lib60870 applications do.

    `files` gives the number, size and CP56Time2a of each file; `room` is the number of entries per ASDU.
    """
    for at in range(0, len(files), room):
        rows = [
            (name, size.to_bytes(3, "little"), LAST_ENTRY if number == len(files) else 0, time)
            for number, (name, size, time) in enumerate(files[at : at + room], at + 1)
        ]
        addresses = tuple(request.addresses) * len(rows)
        columns = tuple(zip(*rows, strict=True))
        yield Asdu(
            TypeId.F_DR_TA_1, Cause.REQUEST, request.common_address, addresses, columns,
            originator=request.originator,
        )  # fmt: skip


class FileSender:
    """Sends one selected file.

    `handle` returns the ASDUs for each call or acknowledgement until `is_done` is set.
    """

    def __init__(self, data: bytes, *, segment_size: int) -> None:
        """`segment_size` is the number of file octets per ASDU, from `Codec.segment_capacity`."""
        self.is_done = False
        self._data: Final = data
        self._segment_size: Final = segment_size
        self._section = 1  # sections are numbered from 1
        self._sections: Final = max(1, -(-len(data) // SECTION_SIZE))

    def handle(self, request: Asdu) -> Iterator[Asdu] | None:
        """Return the responses to F_SC_NA_1 or F_AF_NA_1, or None if the request is invalid now and must be
        rejected.
        """
        section, qualifier = request.columns[1][0], request.columns[2][0] & ACTION_MASK
        if request.type_id == TypeId.F_AF_NA_1:
            return self._on_acknowledgement(request, qualifier)
        if qualifier == Call.FILE:
            return iter((self._ready(request),))
        if qualifier == Call.SECTION and section == self._section:
            return self._segments(request)
        if qualifier == Call.DEACTIVATE_FILE:
            self.is_done = True
            return iter((self._last(request, LastQualifier.FILE_DEACTIVATED, self._data),))
        return None

    def _on_acknowledgement(self, request: Asdu, qualifier: int) -> Iterator[Asdu] | None:
        if qualifier in {AcknowledgeQualifier.FILE, AcknowledgeQualifier.FILE_REFUSED}:
            self.is_done = True
            return iter(())
        if qualifier == AcknowledgeQualifier.SECTION_REFUSED:
            return iter((self._ready(request),))
        if qualifier != AcknowledgeQualifier.SECTION:
            return None
        if self._section == self._sections:
            return iter((self._last(request, LastQualifier.FILE, self._data),))
        self._section += 1
        return iter((self._ready(request),))

    def _octets(self) -> bytes:
        start = (self._section - 1) * SECTION_SIZE
        return self._data[start : start + SECTION_SIZE]

    def _ready(self, request: Asdu) -> Asdu:
        size = len(self._octets()).to_bytes(3, "little")
        return _response(request, TypeId.F_SR_NA_1, (request.column("nof"), (self._section,), (size,), (0,)))

    def _segments(self, request: Asdu) -> Iterator[Asdu]:
        octets, name = self._octets(), request.column("nof")
        for at in range(0, len(octets), self._segment_size):
            segment = octets[at : at + self._segment_size]
            yield _response(request, TypeId.F_SG_NA_1, (name, (self._section,), (segment,)))
        yield self._last(request, LastQualifier.SECTION, octets)

    def _last(self, request: Asdu, qualifier: LastQualifier, octets: bytes) -> Asdu:
        columns = (request.column("nof"), (self._section,), (int(qualifier),), (checksum(octets),))
        return _response(request, TypeId.F_LS_NA_1, columns)


def _response(request: Asdu, type_id: TypeId, columns: tuple[tuple[object, ...], ...]) -> Asdu:
    return Asdu(
        type_id, Cause.FILE_TRANSFER, request.common_address, request.addresses, columns,
        originator=request.originator,
    )  # fmt: skip
