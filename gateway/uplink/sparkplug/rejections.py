"""Handles what a broker rejects from an edge node: topics of individual devices, and oversized metrics.

Sparkplug messages have QoS 0 and are valid only after the births of their connection. A rejection therefore
shows only as a disconnect or a missing echo, and whole records are stored instead of messages.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final, cast

from gateway.core.clock import NS_PER_S
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.outbox_entry import EntrySource
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage, RejectedStore, Rejection
from gateway.pipeline.journal.layout_codec import Layouts
from gateway.uplink.mqtt.hangups import Denials, hang_up_reason
from gateway.uplink.sparkplug.dead_store import decode_records, encode_records
from gateway.uplink.sparkplug.undefined import UndefinedValues

_log = logging.getLogger("gateway.uplink")

ONE_AT_A_TIME_AFTER: Final = 2  # consecutive hang-ups before messages are sent one at a time
REJECTED_AFTER: Final = 2  # hang-ups with only a message of this topic in flight
STABLE_NS: Final = 20 * NS_PER_S  # time online without a hang-up that ends a series of hang-ups
_DEVICE_LEVEL: Final = 4  # spBv1.0/group/type/node/device


class ForbiddenDevices:
    """Finds devices whose topics make the broker disconnect. They get no DBIRTH until a retry succeeds."""

    def __init__(self, uplink: str, devices: set[str]) -> None:
        """`devices` is updated in place with the names of the forbidden devices."""
        self.denied: Final = Denials[str]()
        self.is_one_at_a_time = False  # each message is followed by a round trip
        self.alone = b""  # the topic of the only message in flight, while messages are sent one at a time
        self.alone_bytes = 0  # its size
        self._uplink: Final = uplink
        self._devices: Final = devices
        self._series = 0
        self._suspect = (b"", 0)
        self._retried: str | None = None
        self._online_ns: int | None = None

    def check(self, now_ns: int) -> None:
        """End a search or a retry that caused no hang-up, or begin a retry. Call it each second online."""
        if self._online_ns is None:
            self._online_ns = now_ns
        if now_ns - self._online_ns >= STABLE_NS:
            self._series, self.is_one_at_a_time, self._suspect = 0, False, (b"", 0)
            if self._retried is not None:
                self.denied.allow(self._retried)
                self._retried = None
        if self._retried is None and self.denied.reasons:
            self._retried = self.denied.next_due(now_ns)
            if self._retried is not None:
                self._devices.discard(self._retried)
                self._online_ns = now_ns

    def lost(self, now_ns: int, *, is_hang_up: bool) -> bool:
        """Handle the end of a connection, and return whether a device is assumed to be its cause."""
        topic, self.alone, self._online_ns = self.alone, b"", None
        if not is_hang_up:
            return False
        reason = hang_up_reason(self.alone_bytes)
        if self._retried is not None:
            device, self._retried = self._retried, None
            self._deny(device, now_ns, self.denied.reasons.get(device, reason))
            return True
        self._series += 1
        self.is_one_at_a_time = self._series >= ONE_AT_A_TIME_AFTER
        if not topic:
            return False
        suspect, times = self._suspect
        self._suspect = topic, times + 1 if topic == suspect else 1
        levels = topic.decode().split("/")
        is_of_device = len(levels) > _DEVICE_LEVEL
        if self._suspect[1] == REJECTED_AFTER:
            _log.error(
                "broker rejects a Sparkplug topic; its values stay on disk and are retried",
                extra={"uplink": self._uplink, "topic": topic.decode(), "reason": reason},
            )
            if is_of_device:
                self._suspect = (b"", 0)
                self._deny(levels[_DEVICE_LEVEL], now_ns, reason)
        return is_of_device and suspect in {topic, b""}  # hang-ups at changing topics have another cause

    def on_dropped(self, topics: Iterable[str], reason: str, now_ns: int) -> None:
        """Forbid the devices of topics whose messages the broker drops without closing the connection."""
        for device, topic in {topic.split("/")[_DEVICE_LEVEL]: topic for topic in topics}.items():
            if device == self._retried:
                self._retried = None
            if device not in self.denied.reasons:
                _log.error(
                    "broker rejects a Sparkplug topic; its values stay on disk and are retried",
                    extra={"uplink": self._uplink, "topic": topic, "reason": reason},
                )
            self._deny(device, now_ns, reason)

    def describe(self) -> str:
        """Return the forbidden devices for the status, or an empty string."""
        return self.denied.describe("the topics of the device", str)

    def _deny(self, device: str, now_ns: int, reason: str) -> None:
        self.denied.deny(device, reason, now_ns, is_disruptive=True)
        self._devices.add(device)


class RejectedRecords:
    """Adapts a `RejectedStore` to records. It acts as the outbox of the entries that `take` returns."""

    def __init__(self, store: RejectedStore) -> None:
        self.store: Final = store
        self.sent_bytes = 0
        self._taken: Final[dict[DeliveryEntry, RejectedMessage]] = {}
        self._layouts: Final = Layouts()

    def store_rejected(self, entry: DeliveryEntry, topic: bytes, rejection: Rejection | None) -> None:
        """Store a rejected record, and take responsibility for acknowledging it."""
        if entry in self._taken:
            self.store.rejected(self._taken.pop(entry), rejection)
            return
        entry.waiting = 1
        payload = encode_records({(entry.position, entry.stream): entry.batch})
        # hosts need the current values afterwards
        self.store.keep(entry, topic, payload, rejection, retain=True)

    def set_aside(self, entry: DeliveryEntry, values: UndefinedValues, *, is_whole: bool) -> None:
        """Store some or all (`is_whole`) values of a record, and acknowledge it once they are on disk."""
        message = self._taken.get(entry)
        if message is not None and is_whole and message.topic == values.topic:
            self.store.rejected(self._taken.pop(entry), values.rejection)
            return
        entry.waiting = 1
        payload = encode_records({(entry.position, entry.stream): values.batch})
        self.store.keep(entry, values.topic, payload, values.rejection)

    def take(self) -> DeliveryEntry | None:
        """Return the next record to resend."""
        message = self.store.take()
        if message is None:
            return None
        (((position, stream), batch),) = decode_records(message.payload, self._layouts)
        entry = DeliveryEntry(
            cast("EntrySource", self), position, position, batch, stream, is_historical=True
        )
        self._taken[entry] = message
        return entry

    def owns(self, entry: DeliveryEntry) -> bool:
        """Return whether an entry came from `take`."""
        return entry in self._taken

    def hold(self, entry: DeliveryEntry) -> None:
        """Do nothing: a record stays in the store until it is acknowledged."""

    def acknowledge(self, entry: DeliveryEntry) -> None:
        """Remove a stored record that has an outcome."""
        message = self._taken.pop(entry)
        message.drop_reason, message.is_moved = entry.drop_reason, entry.aside_reason is not None
        self.store.accepted(message)

    def requeue(self, entry: DeliveryEntry) -> None:
        """Return a record to the store for a later retry."""
        self.store.rejected(self._taken.pop(entry), None)
