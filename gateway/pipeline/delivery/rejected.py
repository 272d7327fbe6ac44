"""The messages that an uplink's receiver rejected. They are stored on disk and retried until accepted.

A rejected message moves from the journal to a separate file, so that it does not block other topics. Its
record is acknowledged only when that file is synced: after a crash a message may be sent twice, but none is
lost.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from copy import copy
from functools import partial
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Final

from gateway.aio.environment import current_environment
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import StorageError
from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.core.tasks import Launch, RunInThread
from gateway.pipeline.delivery.rejected_changes import (
    Changes,
    Contents,
    ListedMessage,
    Read,
    RejectedBuffer,
    SavedTopic,
)
from gateway.pipeline.delivery.rejected_counts import RejectedCounts
from gateway.pipeline.delivery.rejected_queue import RetryQueue
from gateway.pipeline.delivery.rejected_topics import RejectedTopic
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.outbox_entry import EntrySource
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage, Rejection, RejectionScope

if TYPE_CHECKING:
    from gateway.pipeline.delivery.rejected_file import RejectedFile

_log = logging.getLogger("gateway.uplink")


# Limit (MQTT): Rejected messages of one uplink that are not on disk yet.
# Beyond: The uplink pauses until they are; values wait in the journal.
UNSAVED_MAX: Final = 5_000
READY_MAX: Final = 512  # messages that are read ahead
SAVE_DELAY_S: Final = 0.2  # delay between two write-only transactions
SAVE_TIME_NS: Final = 60 * NS_PER_S
_ASIDE_REASON: Final = "the receiver rejected a message"
ORPHAN_ADVICE: Final = (
    "send its rejected messages through another uplink with `resend --via`, or discard them"
)

REFUSED: Final = QueueLimit(
    noun="uplink_refused",
    unit="bytes",
    what="messages on disk that the receiver rejected, for each rule (`buffer: max`)",
    beyond="the oldest are dropped; `block`: the uplink pauses",
    lost_unit="messages",
    labels=("uplink",),
    holds=("RejectedMessages._unsaved", "RejectedMessages.ready"),
)


class RejectedMessages:
    """The store of one uplink's rejected messages.

    Implements `RejectedStore` and outlives uplink restarts.
    """

    def __init__(
        self,
        uplink: str,
        path: Path,
        *,
        clock: Clock,
        launch: Launch,
        run_in_thread: RunInThread,
        republish: Callable[[str], bool],
        counts: Callable[[str], RecordCounts],
        is_on_probation: Callable[[], bool],
    ) -> None:
        """`republish(buffer)` publishes the current values of a rule again, or returns False if it cannot.

        `counts(buffer)` returns the counts of that rule.
        """
        self._is_on_probation: Final = is_on_probation
        self._counts: Final = counts
        self._records: Final = RejectedCounts(counts)
        self._replacements = 0  # the last seen value of `RejectedFile.replacements`
        self.ready: Final[deque[RejectedMessage]] = deque()
        self._retries: Final = RetryQueue(uplink, self.ready, clock)
        self.topics: Final = self._retries.topics
        self.contents = Contents()
        self.error = ""  # why the file cannot be written
        self.is_orphaned = False  # its uplink is not configured: nothing is retried or dropped
        self.path: Final = path
        self._uplink = uplink
        self._clock: Final = clock
        self._launch: Final = launch
        self._run_in_thread: Final = run_in_thread
        self._republish: Final = republish
        self._wake: Callable[[], None] = lambda: None
        self._buffers: Mapping[EntrySource, RejectedBuffer] = {}
        self._file: RejectedFile | None = None
        self._lock: Final = asyncio.Lock()  # guards the file
        self._ids: Final = count(current_environment().salt() << 30)  # unique without reading the file
        self._unsaved: Final[list[tuple[RejectedMessage, DeliveryEntry]]] = []
        self._delivered: Final[list[RejectedMessage]] = []
        self._postponed: Final[list[int]] = []
        self._reasons: Final[dict[int, str]] = {}  # of the messages in `_unsaved` and `_postponed`, by id
        self._stale: Final[set[str]] = set()  # buffers whose retained values must be published again
        # become stale next minute, because republishing can overflow again
        self._outdated: Final[set[str]] = set()
        self._is_first_open = True
        self._elapsed_base_ns = 0
        self._time_due_ns = 0
        self._is_blocked = self._is_working = self._is_due = False

    # Methods for the gateway

    def attach(self, wake: Callable[[], None], buffers: Mapping[EntrySource, RejectedBuffer]) -> None:
        """Set the uplink to wake and the buffers of its rules."""
        self._wake, self._buffers = wake, buffers

    def rename(self, uplink: str) -> None:
        """Set the name under which the uplink is logged."""
        self._uplink = self._retries.uplink = uplink

    def detach(self) -> None:
        """Requeue the messages in flight, because the uplink has stopped."""
        self._wake = lambda: None
        self._retries.reset()

    async def sync(self, *, is_reading: bool = False) -> None:
        """Write all changes now; the first call reads the file. A failure is reported in `error`."""
        async with self._lock:
            try:
                await self._transact(is_reading=is_reading)
            except StorageError as error:
                if not self.error:
                    _log.error(
                        "cannot store rejected messages; they remain in the journal",
                        extra={"uplink": self._uplink, "reason": str(error)},
                    )
                self.error = str(error)
            else:
                self.error = ""

    async def close(self) -> None:
        """Write all changes and close the file."""
        if self.topics:
            await self.sync()
        if self._file is not None:
            async with self._lock:
                await self._run_in_thread(self._file.close)

    def each_second(self) -> None:
        """Retry the topics that are due, and republish retained values after a delivery or a loss."""
        if self._stale and not any(topic.is_open for topic in self.topics.values()):
            self._stale.difference_update([name for name in sorted(self._stale) if self._republish(name)])
        if self.error or self.contents.damaged or self._outdated or (self.topics and not self.is_orphaned):
            self._retries.schedule.each_second()
            self._work_soon()

    @property
    def messages(self) -> int:
        """The number of messages on disk."""
        return sum(messages for messages, _ in self.contents.topics.values())

    def level(self) -> QueueLevel:
        """Return the size of the stored messages."""
        limit = sum(buffer.max_bytes for buffer in self._buffers.values())
        return REFUSED.at(sum(self.contents.buffers.values()), limit, self.contents.dropped)

    def retry(self, topics: Collection[bytes]) -> None:
        """Retry topics now."""
        for name in topics:
            if name in self.topics:
                self.topics[name].due_ns = 0
        self._retries.schedule.reset_backoff()
        self._work_soon()

    async def remove(self, name: bytes, *, to: bytes | None = None, limit: int | None = None) -> int:
        """Delete a topic's messages or the `limit` oldest, or move them to the topic `to`.

        Return their number. Raises `StorageError`.
        """
        await self.sync()
        removed, total = 0, self.contents.topics.get(name, (0, 0))[0] if limit is None else limit
        while removed < total and (topic := self.topics.get(name)) is not None:
            async with self._lock:
                assert self._file is not None
                self._retries.close(topic)
                if to is not None:
                    self._retries.topic(to, f"moved from {topic.text}")
                step, retained, deleted = await self._run_in_thread(
                    partial(self._file.remove, name, total - removed, to=to)
                )
                self._records.on_removed(deleted)
                self._stale.update(retained)
                await self._transact(is_reading=False)
            removed += step
            if not step:
                break
        return removed

    async def transfer(
        self, name: bytes, target: RejectedMessages, *, to: bytes, limit: int | None = None
    ) -> int:
        """Move a topic's messages, or the `limit` oldest, to the topic `to` of another store.

        Return how many. Each is on the target's disk before it is deleted here. Raises `StorageError`.
        """
        await self.sync()
        moved, total = 0, self.contents.topics.get(name, (0, 0))[0] if limit is None else limit
        while moved < total and (topic := self.topics.get(name)) is not None:
            async with self._lock:
                assert self._file is not None
                self._retries.close(topic)
                messages = await self._run_in_thread(partial(self._file.oldest, name, total - moved))
                if not messages:
                    break
                await target.adopt(messages, to, f"moved from the uplink {self._uplink}")
                for message in messages:
                    message.is_moved = True
                self._delivered.extend(messages)
                self._stale.update(message.buffer for message in messages if message.retain)
                await self._transact(is_reading=False)
            moved += len(messages)
        return moved

    async def adopt(self, messages: Sequence[RejectedMessage], name: bytes, reason: str) -> None:
        """Store copies of messages durably under a topic, and retry it. Raises `StorageError`."""
        copies = [
            RejectedMessage(next(self._ids), name, old.payload, old.qos, old.retain, old.buffer, old.position)
            for old in messages
        ]
        async with self._lock:
            self._file = self._file or await self._open()
            self._retries.close(self._retries.topic(name, reason))
            await self._transact(is_reading=False, adopted=copies)
        self.retry([name])

    async def peek(self, name: bytes) -> RejectedMessage | None:
        """Return the oldest stored message of a topic. Raises `StorageError`."""
        async with self._lock:
            messages = (
                [] if self._file is None else await self._run_in_thread(partial(self._file.oldest, name, 1))
            )
        return messages[0] if messages else None

    async def listed(self, name: bytes | None, *, after: int) -> list[ListedMessage]:
        """Return the next messages on disk, of one topic or of all. Raises `StorageError`."""
        async with self._lock:
            if self._file is None:
                return []
            return await self._run_in_thread(partial(self._file.listed, name, after=after))

    async def delete_damaged(self) -> None:
        """Delete the damaged files, so that they are no longer reported. Raises `StorageError`."""
        if self._file is not None and self.contents.damaged:
            async with self._lock:
                await self._run_in_thread(self._file.delete_damaged)
                await self._transact(is_reading=False)

    # Methods for the uplink

    @property
    def is_full(self) -> bool:
        """Whether the uplink must pause, because a blocking buffer is full or too many
        messages are unsaved.
        """
        return self._is_blocked or len(self._unsaved) >= UNSAVED_MAX

    def keep(
        self,
        entry: DeliveryEntry,
        topic: bytes,
        payload: bytes,
        rejection: Rejection | None,
        *,
        qos: int = 1,
        retain: bool = False,
        in_flight: int = 1,
    ) -> None:
        """Store a message that was rejected or whose topic is held. Implements `RejectedStore.keep`."""
        is_repeated = topic in self.topics and self.topics[topic].sent <= in_flight
        state = self._retries.topic(topic, "")
        buffer = self._buffers.get(entry.outbox)
        name = entry.stream if buffer is None else buffer.name
        message = RejectedMessage(next(self._ids), topic, payload, qos, retain, name, entry.position)
        self._unsaved.append((message, entry))
        if rejection is not None:
            state.sent = in_flight - 1
            self._record_reason(message, rejection)
            self._retries.record_rejection(state, rejection, holds_if_unknown=is_repeated or state.is_held)
        elif state.is_cached and len(self.ready) < 2 * READY_MAX:
            self._retries.append(state, [message])
            self._wake()
        else:
            state.is_cached = False
        self._work_soon()

    def holds(self, topic: bytes) -> bool:
        """Return whether new messages for the topic must queue behind the stored ones."""
        state = self.topics.get(topic)
        return state is not None and state.is_held

    def count_sent(self, topic: bytes) -> None:
        """Count a new message that was sent directly on a topic with stored messages."""
        if (state := self.topics.get(topic)) is not None:
            state.sent += 1

    def take(self) -> RejectedMessage | None:
        """Remove and return the next message to resend, or None."""
        return self._retries.take() if self.ready else None

    def accepted(self, message: RejectedMessage) -> None:
        """Record that the receiver accepted a resent message. An accepted probe reopens its topic."""
        self._delivered.append(message)
        if message.retain:
            self._stale.add(message.buffer)
        if (topic := self._retries.complete(message)) is not None and message.is_probe:
            topic.is_open = True
            self._retries.schedule.reset_backoff()
        self._work_soon()

    def rejected(self, message: RejectedMessage, rejection: Rejection | None) -> None:
        """Record that a resent message failed, and stop resending its topic until a probe is accepted."""
        topic = self._retries.complete(message)
        if topic is None:
            return
        if rejection is None:
            self._retries.close(topic)
            return
        holds = topic.is_held and not topic.is_open
        self._retries.record_rejection(topic, rejection, holds_if_unknown=holds, was_probe=message.is_probe)
        if not topic.is_held:
            self._postponed.append(message.id)
            self._record_reason(message, rejection)

    def _record_reason(self, message: RejectedMessage, rejection: Rejection) -> None:
        if rejection.scope is RejectionScope.MESSAGE:
            self._reasons[message.id] = rejection.reason

    # File access

    def _work_soon(self) -> None:
        self._is_due = True
        if not self._is_working:
            self._is_working = True
            self._launch(f"rejected messages of {self._uplink}", self._work())

    async def _work(self) -> None:
        try:
            while self._is_due:
                self._is_due = False
                await self.sync(is_reading=True)
                if self.error:
                    return
                is_draining = any(topic.is_open and not topic.is_cached for topic in self.topics.values())
                if self._is_due and not (is_draining or self.is_full):
                    await asyncio.sleep(SAVE_DELAY_S)
        finally:
            self._is_working = False

    async def _open(self) -> RejectedFile:
        is_expected, self._is_first_open = self._is_first_open, False
        file, (saved, elapsed_ns) = await self._run_in_thread(
            partial(_open_file, self.path, is_expected=is_expected)
        )
        self._records.on_opened(await self._run_in_thread(file.count_records))
        self._replacements = file.replacements
        if file.replacements:  # its rules are unknown
            self._counts(self._uplink).drop(DropReason.DAMAGED, 0)
        self._elapsed_base_ns = elapsed_ns - self._clock.monotonic_ns()
        for topic in saved:
            state = RejectedTopic(
                topic.topic, topic.reason, topic.since_ns, topic.is_held, topic.is_disruptive
            )
            self.topics.setdefault(topic.topic, state).is_cached = False
        return file

    async def _transact(self, *, is_reading: bool, adopted: Sequence[RejectedMessage] = ()) -> None:
        try:
            self._file = self._file or await self._open()
        except StorageError:
            await self._read_without_saving(self._due_reads() if is_reading else [])
            raise
        now_ns = self._clock.monotonic_ns()
        reads = self._due_reads() if is_reading else []
        is_time_due = now_ns >= self._time_due_ns
        pending = self._unsaved or self._delivered or self._postponed or self._retries.changed
        if is_reading and not (reads or pending or is_time_due or self.contents.is_trimming):
            return
        changes = Changes(
            added=[*(message for message, _ in self._unsaved), *adopted],
            delivered=[message.id for message in self._delivered],
            postponed=self._postponed.copy(),
            reasons=self._reasons.copy(),
            topics=[self.topics[name].to_saved() for name in sorted(self._retries.changed)],
            reads=reads,
            skipped=frozenset(self._retries.loaded),
            buffers={buffer.name: buffer for buffer in self._buffers.values()},
            elapsed_ns=self._elapsed_base_ns + now_ns,
            is_time_due=is_time_due,
            is_on_probation=self._is_on_probation(),
            is_limited=not self.is_orphaned,
        )
        closings = [self.topics[read.topic].closings for read in reads]
        self._retries.changed.clear()
        before = self.contents
        try:
            self.contents = await self._run_in_thread(partial(self._file.apply, changes))
        except StorageError:
            self._retries.changed.update(topic.topic for topic in changes.topics)
            await self._read_without_saving(
                [read for read in reads if read.is_probe or self.topics[read.topic].is_open]
            )
            raise
        if self._file.replacements != self._replacements:
            self._replacements = self._file.replacements
            self._records.on_damaged()
        self._outdated.update(self.contents.outdated)
        if len(self.contents.damaged) > len(before.damaged):
            self._stale.update(before.buffers)
        if is_time_due:
            self._time_due_ns, self._retries.logged = now_ns + SAVE_TIME_NS, 0
            self._stale.update(self._outdated)
            self._outdated.clear()
        self._on_committed(changes, len(changes.added) - len(adopted))
        for read, closing, (messages, is_all) in zip(reads, closings, self.contents.messages, strict=True):
            if self.topics[read.topic].closings == closing:
                self._retries.add_read(read, messages, (new for new, _ in self._unsaved), is_all=is_all)
        self.contents.messages.clear()
        self._retries.update_topics(self.contents.topics, {new.topic for new, _ in self._unsaved})
        self._wake()

    def _due_reads(self) -> list[Read]:
        capacity = 0 if self.is_orphaned else READY_MAX - len(self.ready)
        return self._retries.schedule.reads(list(self.topics.values()), self._clock.monotonic_ns(), capacity)

    async def _read_without_saving(self, reads: Sequence[Read]) -> None:
        """Retry although the file cannot be written. Otherwise a held topic would keep an outdated value."""
        if not reads or len(self._delivered) >= UNSAVED_MAX:
            return
        closings = [self.topics[read.topic].closings for read in reads]
        skipped = self._retries.loaded | {message.id for message in self._delivered}
        results: list[tuple[list[RejectedMessage], bool]] = [([], True) for _ in reads]
        if self._file is not None:
            results = await self._run_in_thread(partial(self._file.read, reads, skipped))
        for read, closing, (messages, is_all) in zip(reads, closings, results, strict=True):
            unsaved = [new for new, _ in self._unsaved if new.topic == read.topic and new.id not in skipped]
            if read.is_probe and not messages:
                messages.extend(map(copy, unsaved[:1]))
            if self.topics[read.topic].closings == closing:
                self._retries.add_read(read, messages, unsaved, is_all=is_all)
        self._wake()

    def _on_committed(self, changes: Changes, saved_count: int) -> None:
        saved = self._unsaved[:saved_count]
        del self._unsaved[:saved_count]
        finished = self._delivered[: len(changes.delivered)]
        del self._delivered[: len(changes.delivered)]
        del self._postponed[: len(changes.postponed)]
        for id_, reason in changes.reasons.items():
            if self._reasons.get(id_) == reason:
                del self._reasons[id_]
        for message, entry in saved:
            self._records.on_added(message, entry, self.contents.new_records)
            entry.waiting -= 1
            if entry.waiting:
                entry.set_part_aside(_ASIDE_REASON)
            else:
                entry.set_aside(_ASIDE_REASON)
        for message in changes.added[saved_count:]:
            self._records.on_added(message, None, self.contents.new_records)
        self._records.on_removed(self.contents.removed, finished)
        self.contents.removed.clear()
        self._is_due |= self.contents.is_trimming
        self._is_blocked = any(
            buffer.is_blocking and self.contents.buffers.get(name, 0) > buffer.max_bytes
            for name, buffer in changes.buffers.items()
        )


def _open_file(path: Path, *, is_expected: bool) -> tuple[RejectedFile, tuple[list[SavedTopic], int]]:
    from gateway.pipeline.delivery.rejected_file import RejectedFile  # most sites never need SQLite

    file = RejectedFile(path)
    return file, file.open(is_expected=is_expected)
