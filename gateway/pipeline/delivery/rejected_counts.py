"""Keeps the accounts of the records whose messages are in a file of rejected messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.pipeline.delivery.rejected_changes import RecordKey, RemovedMessage
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage


class RejectedCounts:
    """Counts a record as set aside until one of its stored messages is dropped or all are delivered."""

    def __init__(self, counts: Callable[[str], RecordCounts]) -> None:
        """`counts(buffer)` returns the counts of the rule that a buffer belongs to."""
        self._counts: Final = counts
        self._records: Final[Counter[str]] = Counter()  # by buffer name
        # How often a stored record counts as set aside, if not once: more often if the journal repeated it,
        # and not at all if one of its messages was dropped.
        self._copies: Final[dict[RecordKey, int]] = {}

    def on_opened(self, records: Mapping[str, int]) -> None:
        """Count the records that earlier runs left in the file, by buffer name."""
        self._records.update(records)
        for buffer, count in records.items():
            self._counts(buffer).adopt(count)

    def on_added(
        self, message: RejectedMessage, entry: DeliveryEntry | None, new_records: set[RecordKey]
    ) -> None:
        """Count the record of a stored message, and remove it from `new_records`.

        Call it before the entry is marked as set aside. `entry` is None for a message from another store.
        """
        record = message.buffer, message.position
        is_first = entry is not None and entry.aside_reason is None
        if record in new_records:
            new_records.remove(record)
        elif is_first:
            self._copies[record] = self._copies.get(record, 1) + 1
        else:
            return
        self._records[message.buffer] += 1
        if entry is None or entry.counts is None or not is_first:  # otherwise the entry counts itself
            self._counts(message.buffer).adopt()

    def on_removed(self, removed: Iterable[RemovedMessage], finished: Iterable[RejectedMessage] = ()) -> None:
        """Count the outcomes of deleted messages. `finished` has those that the uplink has dealt with."""
        by_id = {message.id: message for message in finished}
        outcomes: Counter[tuple[str, DropReason | None, bool]] = Counter()
        for row in removed:
            message = by_id.get(row.id)
            reason = row.reason if message is None else message.drop_reason
            if reason is None and not row.is_last:
                continue
            is_moved = reason is None and message is not None and message.is_moved
            outcomes[row.record[0], reason, is_moved] += self._copies.pop(row.record, 1)
            if not row.is_last:
                self._copies[row.record] = 0
        for (buffer, reason, is_moved), records in (+outcomes).items():
            self._records[buffer] -= records
            if is_moved:
                self._counts(buffer).hand_over(records)
            else:
                self._counts(buffer).resolve(reason, records)

    def on_damaged(self) -> None:
        """Count all records as dropped, because the file was replaced with an empty one."""
        for buffer, records in (+self._records).items():
            self._counts(buffer).resolve(DropReason.DAMAGED, records)
        self._records.clear()
        self._copies.clear()
