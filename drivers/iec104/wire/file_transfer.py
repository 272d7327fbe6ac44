"""Handing out a file as a station does, without I/O (IEC 60870-5-101 §7.4.11): for `files.Fetch`."""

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

SECTION_SIZE: Final = 0x4000  # what is sent, and sent again where it was refused, in one piece


def file_ready(request: Asdu, size: int | None) -> Asdu:
    """F_FR_NA_1, the answer to a selection. `size` None: there is no such file, or it cannot be had now."""
    columns = (
        request.column("nof"),
        ((size or 0).to_bytes(3, "little"),),
        (NOT_READY if size is None else 0,),
    )
    return _answer(request, TypeId.F_FR_NA_1, columns)


def directory(request: Asdu, files: Sequence[tuple[int, int, bytes]], *, room: int) -> Iterator[Asdu]:
    """F_DR_TA_1, the answer to a call of the directory, as lib60870's users give it: the last file is marked.

    `files`: number, size and CP56Time2a of each; `room`: how many fit one ASDU.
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
    """One selected file. `take` gives what to send for a call or an acknowledgement; `is_done` ends it."""

    def __init__(self, data: bytes, *, segment_size: int) -> None:
        """`segment_size`: octets of a file in one ASDU, as `Codec.segment_room` says."""
        self.is_done = False
        self._data: Final = data
        self._segment_size: Final = segment_size
        self._section = 1  # numbers count from 1
        self._sections: Final = max(1, -(-len(data) // SECTION_SIZE))

    def take(self, request: Asdu) -> Iterator[Asdu] | None:
        """F_SC_NA_1 or F_AF_NA_1 for this file. None for what makes no sense now: refuse it."""
        section, what = request.columns[1][0], request.columns[2][0] & ACTION_MASK
        if request.type_id == TypeId.F_AF_NA_1:
            return self._taken(request, what)
        if what == Call.FILE:
            return iter((self._ready(request),))
        if what == Call.SECTION and section == self._section:
            return self._segments(request)
        if what == Call.DEACTIVATE_FILE:
            self.is_done = True
            return iter((self._last(request, LastQualifier.FILE_DEACTIVATED, self._data),))
        return None

    def _taken(self, request: Asdu, what: int) -> Iterator[Asdu] | None:
        if what in {AcknowledgeQualifier.FILE, AcknowledgeQualifier.FILE_REFUSED}:
            self.is_done = True
            return iter(())
        if what == AcknowledgeQualifier.SECTION_REFUSED:
            return iter((self._ready(request),))
        if what != AcknowledgeQualifier.SECTION:
            return None
        if self._section == self._sections:
            return iter((self._last(request, LastQualifier.FILE, self._data),))
        self._section += 1
        return iter((self._ready(request),))

    def _octets(self) -> bytes:
        begin = (self._section - 1) * SECTION_SIZE
        return self._data[begin : begin + SECTION_SIZE]

    def _ready(self, request: Asdu) -> Asdu:
        size = len(self._octets()).to_bytes(3, "little")
        return _answer(request, TypeId.F_SR_NA_1, (request.column("nof"), (self._section,), (size,), (0,)))

    def _segments(self, request: Asdu) -> Iterator[Asdu]:
        octets, name = self._octets(), request.column("nof")
        for at in range(0, len(octets), self._segment_size):
            piece = octets[at : at + self._segment_size]
            yield _answer(request, TypeId.F_SG_NA_1, (name, (self._section,), (piece,)))
        yield self._last(request, LastQualifier.SECTION, octets)

    def _last(self, request: Asdu, what: LastQualifier, octets: bytes) -> Asdu:
        columns = (request.column("nof"), (self._section,), (int(what),), (checksum(octets),))
        return _answer(request, TypeId.F_LS_NA_1, columns)


def _answer(request: Asdu, type_id: TypeId, columns: tuple[tuple[object, ...], ...]) -> Asdu:
    return Asdu(
        type_id, Cause.FILE_TRANSFER, request.common_address, request.addresses, columns,
        originator=request.originator,
    )  # fmt: skip
