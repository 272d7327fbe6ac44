"""A device that sends all its messages by one route, and its status."""

from __future__ import annotations

from collections.abc import Collection
from itertools import product
from typing import Any, Final

from gateway.core.batch import Batch
from gateway.core.driver import DeviceState
from gateway.core.quality import Quality
from gateway.kit.messages.reader import COMM_LOST, Age, MessageReader

_OVERDUE: Final = "no values within `stale_after`"


class PushingDevice:
    """The readers of one device. Implements `ReportedDevice`."""

    def __init__(self, name: str, readers: list[MessageReader], *, noun: str) -> None:
        """`noun` is the transport's word for a message."""
        self.name: Final = name
        self.identity: Final[dict[str, str]] = {}
        self.scan_count = self.failure_count = 0
        self.lost_reason = ""  # set from `lose` until the device can send again
        self._readers: Final = readers
        self._noun: Final = noun
        self._has_expired = self._was_lost = False  # since its last values

    def adopt(self, old: PushingDevice, tags: Collection[str]) -> None:
        """Keep the readings of `tags` after a reload, and the status that goes with them."""
        for reader, old_reader in product(self._readers, old._readers):
            reader.adopt(old_reader, tags)
        self.lost_reason, self._has_expired, self._was_lost = old.lost_reason, old._has_expired, old._was_lost

    def read(self, record: Any, *, is_listed: bool, wall_ns: int, now_ns: int) -> list[Batch]:
        """Return the batches of a record that has just arrived. See `Router.route`."""
        self.scan_count += 1
        self.lost_reason, age = "", Age.LISTED if is_listed else Age.LIVE
        batches = [
            batch
            for reader in self._readers
            for batch in reader.read_decoded(record, received_ns=wall_ns, monotonic_ns=now_ns, age=age)
        ]
        if batches:
            self._has_expired = self._was_lost = False
        return batches

    def note_connected(self) -> None:
        """Record that the device can send again. It may have nothing to send, but only for `stale_after`."""
        self.lost_reason = _OVERDUE if self._was_lost and self._has_expired else ""

    def set_default_stale_after(self, default_ns: int) -> None:
        """Set the `stale_after` of the tags for which none is configured."""
        for reader in self._readers:
            reader.set_default_stale_after(default_ns)

    def note_missing_records(self) -> None:
        """Record that a message arrived without the `records` path."""
        for reader in self._readers:
            reader.note_missing_records()

    def expire(self, *, wall_ns: int, now_ns: int) -> list[Batch]:
        """Return the batches that mark stale tags as bad."""
        batches = []
        for reader in self._readers:
            before = reader.values_expired
            batches += reader.expire(now_ns, received_ns=wall_ns)
            self._has_expired |= reader.values_expired > before
        return batches

    def lose(self, reason: str, *, wall_ns: int, now_ns: int) -> list[Batch]:
        """Return the batches that mark all tags as `bad/comm-lost`."""
        self.lost_reason, self._was_lost = reason, True
        return self.mark_bad(COMM_LOST, wall_ns=wall_ns, now_ns=now_ns)

    def mark_bad(self, quality: Quality, *, wall_ns: int, now_ns: int) -> list[Batch]:
        """Return the batches that give all tags a bad quality."""
        self.failure_count += 1
        return [
            batch
            for reader in self._readers
            for batch in reader.lose(received_ns=wall_ns, monotonic_ns=now_ns, quality=quality)
        ]

    @property
    def state(self) -> DeviceState:
        """The state in the status."""
        return self._status()[0]

    @property
    def reason(self) -> str:
        """Why the state is not `ok`. Waiting for the first message is no fault until `stale_after`."""
        return self._status()[1]

    def _status(self) -> tuple[DeviceState, str]:
        if self.lost_reason:
            return "demoted", self.lost_reason
        problems = "; ".join([problem for reader in self._readers for problem in reader.problems][:3])
        if all(reader.is_silent and not reader.lacks_records for reader in self._readers):
            if self._has_expired:
                return "demoted", problems or _OVERDUE
            if not problems:
                return "unknown", f"waiting for a {self._noun}"
        return "degraded" if problems else "ok", problems
