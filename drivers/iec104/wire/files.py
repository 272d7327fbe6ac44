"""Download a file from a station, without I/O (IEC 60870-5-101 §7.4.11, file transfer in monitor direction).

The client selects the file or queries a time range of an archive, calls the file, and then calls and
acknowledges each section until the station ends the file. The qualifier values come from lib60870, scapy and
a trace of a transfer (tests/drivers/iec104/wire/test_iec104_files.py).
"""

from __future__ import annotations

import enum
from typing import Final

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import CAUSE_NAMES, Cause, TypeId
from gateway.core.errors import RemoteProtocolError

FILE_SIZE_MAX: Final = 0xFF_FFFF  # the length field has three octets
NOT_READY: Final = 0x80  # negative confirmation bit of FRQ and SRQ
LAST_ENTRY: Final = 0x20  # LFD bit of SOF in a directory
ACTION_MASK: Final = 0x0F  # low bits of SCQ and AFQ; the high bits hold a `Fault` or 0


class Call(enum.IntEnum):
    """The select and call qualifier (SCQ, §7.2.6.30)."""

    DIRECTORY = 0
    SELECT_FILE = 1
    FILE = 2
    DEACTIVATE_FILE = 3
    DELETE_FILE = 4
    SELECT_SECTION = 5
    SECTION = 6
    DEACTIVATE_SECTION = 7


class LastQualifier(enum.IntEnum):
    """The last section or segment qualifier (LSQ, §7.2.6.31): whether a file or section ended, with or
    without deactivation.
    """

    FILE = 1
    FILE_DEACTIVATED = 2
    SECTION = 3
    SECTION_DEACTIVATED = 4


class AcknowledgeQualifier(enum.IntEnum):
    """The acknowledge file or section qualifier (AFQ, §7.2.6.32)."""

    FILE = 1
    FILE_REFUSED = 2
    SECTION = 3
    SECTION_REFUSED = 4


class Fault(enum.IntEnum):
    """The reason for a rejection, in the upper four bits of SCQ and AFQ."""

    NO_MEMORY = 1
    WRONG_CHECKSUM = 2
    UNEXPECTED_SERVICE = 3
    UNEXPECTED_FILE = 4
    UNEXPECTED_SECTION = 5


def checksum(data: bytes | bytearray) -> int:
    """Return the checksum (CHS): the sum of all octets, modulo 256 (§7.2.6.37)."""
    return sum(data) & 0xFF


class FileReceiver:
    """Receives one file.

    Send the ASDUs that `start` and `handle` return; once `is_done` is set, `data` is the complete file.
    """

    def __init__(
        self, *, common_address: int, address: int, name: int, size_max: int = FILE_SIZE_MAX
    ) -> None:
        """`name` is the station's number for the file (NOF), and `address` is its information
        object address.
        """
        self._size_max: Final = size_max
        self.data = bytearray()
        self.is_done = False
        self._common_address: Final = common_address
        self._address: Final = address
        self._name: Final = name
        self._length: int | None = None  # file length announced by the station
        self._section = bytearray()

    def start(self, span: tuple[bytes, bytes] | None = None) -> Asdu:
        """Return the ASDU that selects the file or, with `span`, queries an archive between two CP56Time2a
        (F_SC_NB_1).
        """
        if span is None:
            return self._call(Call.SELECT_FILE, 0)
        columns = ((self._name,), span[:1], span[1:])
        return Asdu(TypeId.F_SC_NB_1, Cause.FILE_TRANSFER, self._common_address, (self._address,), columns)

    def rejection(self) -> Asdu:
        """Return the ASDU that rejects the file."""
        return self._acknowledgement(AcknowledgeQualifier.FILE_REFUSED, 0)

    def handle(self, asdu: Asdu) -> list[Asdu]:
        """Handle an ASDU and return the responses.

        Raises RemoteProtocolError if the station rejects the transfer or violates the protocol.
        """
        if asdu.common_address != self._common_address or self.is_done:
            return []
        if asdu.type_id in _CALLS:
            detail = (
                "" if asdu.cause == Cause.FILE_TRANSFER else f": {CAUSE_NAMES.get(asdu.cause, asdu.cause)}"
            )
            raise RemoteProtocolError(f"file {self._name}: the station rejected the request{detail}")
        if asdu.type_id not in _RESPONSE_TYPES or not asdu.addresses or asdu.column("nof")[0] != self._name:
            return []
        if asdu.type_id == TypeId.F_FR_NA_1:
            if asdu.column("frq")[0] & NOT_READY:
                raise RemoteProtocolError(
                    f"file {self._name}: the station reports that the file is not ready"
                )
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

    def _end(self, qualifier: int, section: int, expected: int) -> list[Asdu]:
        if qualifier in {LastQualifier.SECTION, LastQualifier.SECTION_DEACTIVATED}:
            is_intact = checksum(self._section) == expected
            if is_intact:
                self.data += self._section
            self._section.clear()
            return [
                self._acknowledgement(
                    AcknowledgeQualifier.SECTION if is_intact else AcknowledgeQualifier.SECTION_REFUSED,
                    section,
                )
            ]
        if qualifier not in {LastQualifier.FILE, LastQualifier.FILE_DEACTIVATED}:
            raise RemoteProtocolError(f"file {self._name}: found LSQ {qualifier}, expected 1 to 4")
        if checksum(self.data) != expected or len(self.data) != self._length:
            raise RemoteProtocolError(
                f"file {self._name}: found {len(self.data)} octets with checksum {checksum(self.data)}, "
                f"expected {self._length} with {expected}"
            )
        self.is_done = True
        return [self._acknowledgement(AcknowledgeQualifier.FILE, section)]

    def _call(self, qualifier: Call, section: int) -> Asdu:
        return self._asdu(TypeId.F_SC_NA_1, section, qualifier)

    def _acknowledgement(self, qualifier: AcknowledgeQualifier, section: int) -> Asdu:
        return self._asdu(TypeId.F_AF_NA_1, section, qualifier)

    def _asdu(self, type_id: TypeId, section: int, qualifier: int) -> Asdu:
        columns = ((self._name,), (section,), (int(qualifier),))
        return Asdu(type_id, Cause.FILE_TRANSFER, self._common_address, (self._address,), columns)


_CALLS: Final = frozenset({TypeId.F_SC_NA_1, TypeId.F_SC_NB_1})
_RESPONSE_TYPES: Final = frozenset({TypeId.F_FR_NA_1, TypeId.F_SR_NA_1, TypeId.F_SG_NA_1, TypeId.F_LS_NA_1})
