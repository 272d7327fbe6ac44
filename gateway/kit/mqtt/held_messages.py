"""Keeps messages on disk until their discovered devices or tags are in the configuration.

MQTT acknowledges in order, so a message that waited unacknowledged would stop those of all other devices.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import struct
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final
from zlib import crc32

import msgspec

from gateway.aio.environment import current_environment
from gateway.aio.tasks.threads import Worker
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.ports import Receipt
from gateway.disk.atomic_file import replace_file
from gateway.kit.mqtt.subscriber import Delivery
from gateway.pipeline.flow.streams.receipts import ManualReceipt

# Limit (MQTT): Messages of a link that wait for their discovered devices or Sparkplug tags to be added.
# Beyond: Further messages of these devices are dropped and counted.
HELD_MAX: Final = 10_000
# Limit (MQTT): Total size of the messages of a link that wait for discovered devices or tags to be added.
# Beyond: Further messages of these devices are dropped and counted.
HELD_MAX_BYTES: Final = 16 << 20
HELD: Final = QueueLimit(
    noun="mqtt_held",
    unit="messages",
    what="Messages that wait for their discovered devices or tags to be added",
    beyond="Further messages of these devices are dropped",
    labels=("link",),
)
_RETRY_S: Final = 1.0
_HEADER: Final = struct.Struct(">II")  # size and CRC-32 of a record
_log = logging.getLogger("gateway.mqtt")


class HeldMessage(ManualReceipt):
    """A waiting message. As a `Receipt`, it is committed once it is in the file or in the journal."""

    def __init__(self, delivery: Delivery, record: bytes, *, is_saved: bool) -> None:
        self.delivery = delivery
        self.record: Final = record
        super().__init__()
        if is_saved:
            self.commit()


class HeldMessages:
    """The waiting messages of one link, in a file that exists only while there are any."""

    def __init__(self, path: Path, clock: Clock) -> None:
        self._path: Final = path
        self._clock: Final = clock
        self._filesystem: Final = current_environment().filesystem
        self._messages: Final[dict[HeldMessage, None]] = {}  # in order of arrival
        self._unsaved: list[HeldMessage] = []
        self._size = 0
        self._is_loaded = False
        self._can_append = False  # whether the file has exactly the saved messages
        self._changed: Final = asyncio.Event()
        self.dropped = 0
        self.error = ""  # why the file cannot be read or written

    async def load(self) -> list[HeldMessage]:
        """Read the messages that the link's previous driver left. Further calls return nothing."""
        if self._is_loaded:
            return []
        try:
            data = await asyncio.to_thread(self._path.read_bytes)
        except FileNotFoundError:
            data = b""
        except OSError as error:
            data, self.error = b"", f"cannot read {self._path}: {error.strerror or error}"
            _log.error("held messages are lost", extra={"reason": self.error})
        self._is_loaded = True
        offset, wall_ns, now_ns = 0, self._clock.wall_ns(), self._clock.monotonic_ns()
        while offset + _HEADER.size < len(data):
            size, check = _HEADER.unpack_from(data, offset)
            record = data[offset : offset + _HEADER.size + size]
            if not size or crc32(record[_HEADER.size :]) != check:
                break
            saved = msgspec.msgpack.decode(record[_HEADER.size :], type=Delivery)
            age_ns = max(0, wall_ns - saved.received_ns)
            delivery = msgspec.structs.replace(saved, monotonic_ns=now_ns - age_ns)
            self._messages[HeldMessage(delivery, record, is_saved=True)] = None
            offset += len(record)
        if offset < len(data):  # normally a write that was interrupted, and so never acknowledged
            _log.warning("incomplete held messages", extra={"file": str(self._path), "offset": offset})
        self._size = offset
        return list(self._messages)

    def add(self, delivery: Delivery) -> HeldMessage | None:
        """Hold a message. Return None if there is no room for it."""
        body = msgspec.msgpack.encode(msgspec.structs.replace(delivery, payload=bytes(delivery.payload)))
        record = _HEADER.pack(len(body), crc32(body)) + body
        if len(self._messages) >= HELD_MAX or self._size + len(record) > HELD_MAX_BYTES:
            self.dropped += 1
            return None
        message = HeldMessage(delivery, record, is_saved=False)
        self._messages[message] = None
        self._unsaved.append(message)
        self._size += len(record)
        self._changed.set()
        return message

    def remove(self, messages: Iterable[HeldMessage]) -> None:
        """Forget messages whose values are in the journal, or that are discarded."""
        for message in messages:
            del self._messages[message]
            self._size -= len(message.record)
            self._can_append = False
            self._changed.set()
            message.commit()

    def remove_after(self, messages: Sequence[HeldMessage], receipts: Sequence[Receipt]) -> None:
        """Remove messages once the receipts of their values are committed."""
        remaining = len(receipts) + 1

        def count_down() -> None:
            nonlocal remaining
            remaining -= 1
            if not remaining:
                self.remove(messages)

        for receipt in receipts:
            receipt.on_commit(count_down)
        count_down()

    def level(self) -> QueueLevel:
        """Return the number of messages and its limit."""
        return HELD.at(len(self._messages), HELD_MAX, self.dropped)

    async def run(self) -> None:
        """Keep the file up to date until cancelled."""
        self._can_append = False
        if self._messages:  # a crash of the link may have interrupted a write
            self._changed.set()
        # closing waits for a running write, so that the link's next driver reads a finished file
        with contextlib.closing(Worker("mqtt-held")) as worker:
            while True:
                await self._changed.wait()
                self._changed.clear()
                messages = self._unsaved if self._can_append else list(self._messages)
                write = self._append if self._can_append else self._replace
                self._unsaved, self._can_append = [], bool(messages)
                try:
                    await worker.run(partial(write, b"".join(message.record for message in messages)))
                except OSError as error:
                    self.error = f"cannot write {self._path}: {error.strerror or error}"
                    self._can_append = False
                    self._changed.set()
                    await asyncio.sleep(_RETRY_S)
                    continue
                self.error = ""
                for message in messages:
                    message.commit()

    def _append(self, data: bytes) -> None:
        with contextlib.closing(self._filesystem.open(self._path)) as file:
            file.pwrite(data, file.size())
            file.fdatasync()

    def _replace(self, data: bytes) -> None:
        if data:
            self._filesystem.make_directory(self._path.parent)
            replace_file(self._filesystem, self._path, data)
        else:
            self._path.unlink(missing_ok=True)
