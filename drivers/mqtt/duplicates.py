"""Remembers which messages of other gateways are stored, also across restarts, to drop their duplicates.

A message counts as stored only once the journal has committed it, so a crash can cause a duplicate but never
a loss. The file gets one record when a message arrives and one when it is committed. For messages that have
only the first record after a crash, the history shows how far the journal got. The acknowledgement waits for
the second record, so the subscriber's limit of uncommitted messages also limits the duplicates of a crash.
"""

from __future__ import annotations

import asyncio
import logging
import struct
from contextlib import closing
from pathlib import Path
from typing import Final, TypeAlias
from zlib import crc32

from drivers.mqtt.gateway_payload import ID_BYTES
from gateway.aio.environment import current_environment
from gateway.core.driver import PastValues
from gateway.core.errors import StorageError
from gateway.core.history import HistoryError, HistoryQuery
from gateway.core.point import Priority
from gateway.core.ports import Receipt
from gateway.core.samples import Sample
from gateway.disk.atomic_file import PlainFile
from gateway.disk.state_file import AS_BYTES, StateFile
from gateway.kit.history_pages import query_page
from gateway.pipeline.flow.streams.receipts import ManualReceipt, joint_receipt

# Limit (MQTT): Messages of one device with `format: gateway` that are remembered to detect duplicates.
# Beyond: A duplicate of an older message is stored again, as an older event.
REMEMBERED_MAX: Final = 4096
QUERY_TIMEOUT_S: Final = 10.0
_RECORD: Final = struct.Struct(f"<I{ID_BYTES}sq")  # device, message ID, time of arrival or `_STORED`
_STORED: Final = 0
# The time in a record that has the file's checksum instead of a device. To 0.6.0 it is an unstored message.
_CHECKSUM: Final = (1 << 63) - 1
_REWRITE_MIN: Final = 65_536  # records that are appended before the file is compacted
_Key: TypeAlias = tuple[int, bytes]  # the checksum of the device's name, and the message ID
_log = logging.getLogger("gateway.link")


class Duplicates:
    """The IDs of the recent messages of one link."""

    def __init__(self, link: str) -> None:
        self.count = 0  # duplicates dropped
        self.warning = ""
        self.unknown_before_ns = 0  # IDs are lost, so a message with an earlier time may be a duplicate
        self._file: StateFile[bytes] | None = None
        self.history: PastValues | None = None
        self._link: Final = link
        self._stored: Final[dict[int, bytearray]] = {}  # by the checksum of the device's name; oldest first
        self._uncommitted: Final[dict[_Key, Receipt]] = {}
        self._group: dict[_Key, int | None] = {}  # with the times of arrival
        self._awaited: list[Receipt] = []  # of the originals of the group's duplicates
        self._unwritten: list[bytes] = []
        self._unrecorded: list[ManualReceipt] = []  # committed after the attempt to write `_unwritten`
        self._has_unwritten: Final = asyncio.Event()
        self._appends_left = 0  # the first write replaces the file
        self._checksum = 0  # of the file
        self._last_arrival_ns = 0

    def set_state_dir(self, state: Path) -> None:
        """Set the gateway's state directory. Without one, the IDs are kept in memory only."""
        self._file = StateFile(
            PlainFile(current_environment().filesystem, state / "mqtt-sessions" / f"{self._link}.seen"),
            AS_BYTES,
            consequence="duplicates from before a restart may be stored again",
        )

    def begin(self) -> None:
        """Start a group of messages. Those of a group that failed before `finish` count as not received."""
        self._group, self._awaited = {}, []

    def accept(self, device: str, message_id: bytes, received_ns: int, *, has_alarms: bool) -> int | None:
        """Return None for a duplicate. Otherwise add the message to the group and return its time of arrival.

        Nanoseconds are added to that time, so that the history tells the messages of one read apart.
        `has_alarms` means that the device's values are not confined to the journal's normal lane.
        """
        key = crc32(device.encode()), message_id
        if (receipt := self._uncommitted.get(key)) is not None:
            self._awaited.append(receipt)
        if receipt is not None or key in self._group or message_id in self._stored.get(key[0], b""):
            self.count += 1
            return None
        is_same_read = 0 <= self._last_arrival_ns - received_ns < 1_000_000
        self._last_arrival_ns = self._last_arrival_ns + 1 if is_same_read else received_ns
        self._group[key] = None if has_alarms else self._last_arrival_ns
        return self._last_arrival_ns

    def finish(self, receipts: list[Receipt]) -> list[Receipt]:
        """Take the receipts of the group's batches, and return all that its acknowledgement must wait for."""
        group, receipts = self._group, receipts + self._awaited
        self.begin()
        if not group:
            return receipts
        receipt, recorded = joint_receipt(receipts), ManualReceipt()
        for key, arrival_ns in group.items():
            self._uncommitted[key] = receipt
            if arrival_ns is not None:
                self._write_soon(*key, arrival_ns)

        def committed() -> None:
            for key in group:
                del self._uncommitted[key]
                self._remember(*key)
                self._write_soon(*key, _STORED)
            if self._file is None or self._file.error:
                recorded.commit()
            else:
                self._unrecorded.append(recorded)

        receipt.on_commit(committed)
        return [recorded]

    async def load(self) -> None:
        """Load the IDs of the previous run. Call it before the first message."""
        if self._file is None or self._stored:
            return
        try:
            data = await asyncio.to_thread(self._file.load) or b""
        except StorageError as error:
            self._warn(str(error))
            return
        if len(data) % _RECORD.size:  # damage, or an interrupted write
            self._warn(f"{self._file.path}: is corrupt: its last record is incomplete")
        elif not _is_intact(data):
            self._warn(f"{self._file.path}: is corrupt: its checksum does not match")
        doubtful: dict[_Key, int] = {}  # in the order of arrival
        for key, message_id, arrival_ns in _RECORD.iter_unpack(data[: len(data) - len(data) % _RECORD.size]):
            if arrival_ns == _STORED:
                doubtful.pop((key, message_id), None)
                self._remember(key, message_id)
            elif arrival_ns != _CHECKSUM:
                doubtful[key, message_id] = arrival_ns
        if not doubtful:
            return
        recorded = await self._recorded_since(min(doubtful.values()), {key for key, _ in doubtful})
        # The last message in the history may be incomplete in the journal, but those before it are not.
        last = max(
            (place for place, time_ns in enumerate(doubtful.values()) if time_ns in recorded), default=0
        )
        for key, message_id in list(doubtful)[:last]:
            self._remember(key, message_id)

    async def run(self) -> None:
        """Write new records to the file until cancelled, and then the remaining ones."""
        writing: asyncio.Future[None] | None = None
        try:
            while True:
                await self._has_unwritten.wait()
                await asyncio.shield(writing := asyncio.ensure_future(self._write()))
        finally:
            if writing is not None:
                await writing
            await self._write()

    def _remember(self, key: int, message_id: bytes) -> None:
        stored = self._stored.setdefault(key, bytearray())
        stored += message_id
        del stored[: -REMEMBERED_MAX * ID_BYTES]

    def _write_soon(self, key: int, message_id: bytes, arrival_ns: int) -> None:
        if self._file is not None:
            self._unwritten.append(_RECORD.pack(key, message_id, arrival_ns))
            self._has_unwritten.set()

    async def _write(self) -> None:
        self._has_unwritten.clear()
        records, self._unwritten, file = self._unwritten, [], self._file
        if not records or file is None:
            return
        receipts, self._unrecorded = self._unrecorded, []
        is_written = await self._add_to(file, records)
        for receipt in receipts:
            receipt.commit()
        if is_written:
            self.warning = ""
        else:
            await asyncio.sleep(1)

    async def _add_to(self, file: StateFile[bytes], records: list[bytes]) -> bool:
        self._appends_left -= len(records)
        may_append = self._appends_left >= 0 and not file.error
        if may_append and await asyncio.to_thread(_append, file.path, self._with_checksum(records)):
            return True
        stored = {key: bytes(ids) for key, ids in self._stored.items()}
        self._appends_left = max(_REWRITE_MIN, 2 * sum(map(len, stored.values())) // ID_BYTES)
        return await asyncio.to_thread(self._replace, file, stored, records)

    def _with_checksum(self, records: list[bytes]) -> bytes:
        """Return the bytes that continue the file."""
        data = b"".join(records)
        self._checksum = crc32(data, self._checksum)
        return data + _RECORD.pack(self._checksum, b"", _CHECKSUM)

    def _replace(self, file: StateFile[bytes], stored: dict[int, bytes], records: list[bytes]) -> bool:
        """Replace the file with `stored` and the records, and return whether they are on disk. Blocking."""
        kept = [
            _RECORD.pack(key, ids[start : start + ID_BYTES], _STORED)
            for key, ids in stored.items()
            for start in range(0, len(ids), ID_BYTES)
        ]
        self._checksum = 0
        return file.save(self._with_checksum(kept + records))

    async def _recorded_since(self, from_ns: int, devices: set[int]) -> set[int]:
        """Return the times of arrival of these devices' values in the normal lane of the history."""
        if self.history is None:
            return set()
        times: set[int] = set()
        after = ""

        def wanted(device: str, _tag: str) -> bool:
            return crc32(device.encode()) in devices

        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                while True:
                    query = HistoryQuery(
                        wanted=wanted, from_ns=0, to_ns=(1 << 63) - 1, recorded_from_ns=from_ns, after=after
                    )
                    page = await query_page(self.history, query)
                    samples = [row for row in page.rows if isinstance(row, Sample)]
                    times.update(row.received_ns for row in samples if row.point.priority is Priority.NORMAL)
                    if not (after := page.after):
                        return times
        except (HistoryError, TimeoutError) as error:
            self._warn(f"the history cannot be read: {str(error) or 'timeout'}")
            return times

    def _warn(self, reason: str) -> None:
        self.unknown_before_ns = current_environment().clock.wall_ns()
        warning = f"duplicates from before a restart may be stored again, because {reason}"
        if warning != self.warning:
            _log.warning("cannot keep track of duplicates", extra={"link": self._link, "reason": reason})
        self.warning = warning


def _is_intact(data: bytes) -> bool:
    """Return whether a file of whole records ends with its checksum, or is one of 0.6.0, which has none."""
    records = [data[start : start + _RECORD.size] for start in range(0, len(data), _RECORD.size)]
    content = [record for record in records if _RECORD.unpack(record)[2] != _CHECKSUM]
    if len(content) == len(records):
        return all(any(message_id) for _, message_id, _ in _RECORD.iter_unpack(data))
    return records[-1] == _RECORD.pack(crc32(b"".join(content)), b"", _CHECKSUM)


def _append(path: Path, data: bytes) -> bool:
    """Append records to the file. Return False if it must be replaced instead. Blocking.

    Appended records are not synchronised: losing them in a power cut can only cause duplicates.
    """
    try:
        with closing(current_environment().filesystem.open(path)) as file:
            file.append(data)
    except OSError:  # the file may end with part of a record
        return False
    return True
