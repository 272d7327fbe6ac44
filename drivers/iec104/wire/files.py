"""Fetching a file from a station, without I/O (IEC 60870-5-101 §7.4.11, file transfer in monitor direction).

Select the file, or ask for what an archive has of a time; call it, then call each section and acknowledge it;
the station ends the file. Numbers of the qualifiers: lib60870, scapy and a trace of a transfer
(tests/drivers/iec104/wire/test_iec104_files.py).
"""

from __future__ import annotations

import enum
from typing import Final

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import CAUSE_NAMES, Cause, TypeId
from gateway.core.errors import RemoteProtocolError

FILE_SIZE_MAX: Final = 0xFF_FFFF  # three octets of length
NOT_READY: Final = 0x80  # of FRQ and SRQ: a negative confirmation
LAST_ENTRY: Final = 0x20  # LFD, of SOF in a directory
ACTION_MASK: Final = 0x0F  # of SCQ and AFQ; above it is a `Fault`, or 0


class Call(enum.IntEnum):
    """SCQ (§7.2.6.30): what is selected or called."""

    DIRECTORY = 0
    SELECT_FILE = 1
    FILE = 2
    DEACTIVATE_FILE = 3
    DELETE_FILE = 4
    SELECT_SECTION = 5
    SECTION = 6
    DEACTIVATE_SECTION = 7


class LastQualifier(enum.IntEnum):
    """LSQ (§7.2.6.31): what ended, without or with a deactivation."""

    FILE = 1
    FILE_DEACTIVATED = 2
    SECTION = 3
    SECTION_DEACTIVATED = 4


class AcknowledgeQualifier(enum.IntEnum):
    """AFQ (§7.2.6.32)."""

    FILE = 1
    FILE_REFUSED = 2
    SECTION = 3
    SECTION_REFUSED = 4


class Fault(enum.IntEnum):
    """Why something is refused, in the upper half of SCQ and AFQ."""

    NO_MEMORY = 1
    WRONG_CHECKSUM = 2
    UNEXPECTED_SERVICE = 3
    UNEXPECTED_FILE = 4
    UNEXPECTED_SECTION = 5


def checksum(data: bytes | bytearray) -> int:
    """CHS: the sum of all octets, modulo 256 (§7.2.6.37)."""
    return sum(data) & 0xFF


class Fetch:
    """One file. Send what `begin` and `take` give; `is_done` says when `data` is the whole file."""

    def __init__(
        self, *, common_address: int, address: int, name: int, size_max: int = FILE_SIZE_MAX
    ) -> None:
        """`name`: NOF, the number that the station gives the file; `address`: of its information object."""
        self._size_max: Final = size_max
        self.data = bytearray()
        self.is_done = False
        self._common_address: Final = common_address
        self._address: Final = address
        self._name: Final = name
        self._length: int | None = None  # as the station announced it
        self._section = bytearray()

    def begin(self, span: tuple[bytes, bytes] | None = None) -> Asdu:
        """Select the file. `span`: of an archive what it has from one CP56Time2a to another (F_SC_NB_1)."""
        if span is None:
            return self._call(Call.SELECT_FILE, 0)
        columns = ((self._name,), span[:1], span[1:])
        return Asdu(TypeId.F_SC_NB_1, Cause.FILE_TRANSFER, self._common_address, (self._address,), columns)

    def refusal(self) -> Asdu:
        """The file is not taken."""
        return self._taken(AcknowledgeQualifier.FILE_REFUSED, 0)

    def take(self, asdu: Asdu) -> list[Asdu]:
        """What to answer. Raises RemoteProtocolError, for people, where the station refuses or errs."""
        if asdu.common_address != self._common_address or self.is_done:
            return []
        if asdu.type_id in _CALLS:
            why = "" if asdu.cause == Cause.FILE_TRANSFER else f": {CAUSE_NAMES.get(asdu.cause, asdu.cause)}"
            raise RemoteProtocolError(f"file {self._name}: the station refuses the call{why}")
        if asdu.type_id not in _ANSWERS or not asdu.addresses or asdu.column("nof")[0] != self._name:
            return []
        if asdu.type_id == TypeId.F_FR_NA_1:
            if asdu.column("frq")[0] & NOT_READY:
                raise RemoteProtocolError(f"file {self._name}: the station has it not ready")
            self._length = int.from_bytes(asdu.column("lof")[0], "little")
            return [self._call(Call.FILE, 1)]
        section = asdu.column("nos")[0]
        if asdu.type_id == TypeId.F_SR_NA_1:
            if asdu.column("srq")[0] & NOT_READY:
                raise RemoteProtocolError(f"file {self._name}: section {section} is not ready")
            self._section.clear()
            return [self._call(Call.SECTION, section)]
        if asdu.type_id == TypeId.F_SG_NA_1:
            self._section += asdu.column("segment")[0]
            if len(self.data) + len(self._section) > self._size_max:
                raise RemoteProtocolError(f"file {self._name}: found more than {self._size_max} octets")
            return []
        return self._end(asdu.column("lsq")[0], section, asdu.column("chs")[0])

    def _end(self, what: int, section: int, expected: int) -> list[Asdu]:
        if what in {LastQualifier.SECTION, LastQualifier.SECTION_DEACTIVATED}:
            is_whole = checksum(self._section) == expected
            if is_whole:
                self.data += self._section
            self._section.clear()
            return [
                self._taken(
                    AcknowledgeQualifier.SECTION if is_whole else AcknowledgeQualifier.SECTION_REFUSED,
                    section,
                )
            ]
        if what not in {LastQualifier.FILE, LastQualifier.FILE_DEACTIVATED}:
            raise RemoteProtocolError(f"file {self._name}: found LSQ {what}, expected 1 to 4")
        if checksum(self.data) != expected or len(self.data) != self._length:
            raise RemoteProtocolError(
                f"file {self._name}: found {len(self.data)} octets with checksum {checksum(self.data)}, "
                f"expected {self._length} with {expected}"
            )
        self.is_done = True
        return [self._taken(AcknowledgeQualifier.FILE, section)]

    def _call(self, what: Call, section: int) -> Asdu:
        return self._asdu(TypeId.F_SC_NA_1, section, what)

    def _taken(self, what: AcknowledgeQualifier, section: int) -> Asdu:
        return self._asdu(TypeId.F_AF_NA_1, section, what)

    def _asdu(self, type_id: TypeId, section: int, qualifier: int) -> Asdu:
        columns = ((self._name,), (section,), (int(qualifier),))
        return Asdu(type_id, Cause.FILE_TRANSFER, self._common_address, (self._address,), columns)


_CALLS: Final = frozenset({TypeId.F_SC_NA_1, TypeId.F_SC_NB_1})
_ANSWERS: Final = frozenset({TypeId.F_FR_NA_1, TypeId.F_SR_NA_1, TypeId.F_SG_NA_1, TypeId.F_LS_NA_1})
