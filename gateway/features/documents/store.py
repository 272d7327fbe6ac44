"""Documents that last: on disk before anybody is told that they arrived, until every destination has them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.document import Document
from gateway.core.errors import ConfigError, GatewayError, InvariantError, StorageError, StorageFull
from gateway.core.ports import Receipt
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.state_directory import DOCUMENTS
from gateway.disk.writer import Notify
from gateway.features.documents.cleaner import SpoolCleaner, try_to_write
from gateway.features.documents.deferred import DeferredNotify
from gateway.features.documents.discarded import DiscardedQueues
from gateway.features.documents.held import read_held, write_held
from gateway.features.documents.queue import Delivery, DocumentQueue
from gateway.features.documents.records import (
    LANE,
    LAYOUT,
    REFUSED,
    StoredDocument,
    check_name,
    from_record,
    stream_of,
    to_batch,
)
from gateway.features.documents.references import References
from gateway.features.documents.repetitions import Repetitions
from gateway.features.documents.room import has_room, why_full
from gateway.features.documents.spool import Spool
from gateway.features.documents.translation import Translation
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.journal.jobs import Writing
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.settings import JournalSettings

DISCARDED: Final = "discarded"
HELD: Final = "held"
REFERENCES: Final = "references"
SPOOL: Final = "spool"
_RECENT_SEGMENTS: Final = 3  # read at each start; the last one has only just begun
_ANY: Final = 1 << 62  # the queue's own bound is in documents, not in bytes of the log
_NO_FIELDS: Final[Mapping[str, str]] = MappingProxyType({})
_NO_TRANSLATIONS: Final[Mapping[str, Translation]] = MappingProxyType({})


class DocumentSettings(msgspec.Struct, frozen=True, kw_only=True):
    """How much is kept, and where."""

    inline_bytes_max: int = 4 << 20  # a larger document must be in the spool
    keep_ns: int = 0  # how long a document stays once every destination has it; 0: not at all
    max_bytes: int = 1 << 30  # of all there is; what was delivered goes first, before its time
    release_after_ns: int = 60_000_000_000  # a backup that has begun still finds the objects it wants
    references_save_ns: int = 60_000_000_000
    journal: JournalSettings = JournalSettings(commit_interval_ms=1, waits_for_turn=True)


class Destination(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody who gets documents."""

    name: str
    max_bytes: int = 1 << 30  # of documents that wait; beyond it new ones for it are refused


class DocumentStore:
    """`open` blocks, on any thread; everything else is for the owner's and does no I/O, unless it says so.

    It has a journal of its own below the gateway's, with its own thread, so that documents and values never
    wait for each other. Call `maintain` each second.
    """

    def __init__(
        self,
        journal: Path,
        *,
        filesystem: FileSystem,
        notify: Notify,
        clock: Clock,
        settings: DocumentSettings | None = None,
        boot_id: str | None = None,
        writing: Writing = Writing.THREAD,
    ) -> None:
        """`journal`: the directory of the gateway's journal. The rest is as for `Journal`."""
        self.settings = settings or DocumentSettings()
        self.directory: Final = journal / DOCUMENTS
        self.queues: dict[str, DocumentQueue] = {}
        self.spool: Final = Spool(self.directory / SPOOL, filesystem)
        self.references: Final = References(self.directory / REFERENCES, filesystem)
        self._untold: Final[dict[Receipt, deque[Callable[[StorageError | None], None]]]] = {}
        self._filesystem: Final = filesystem
        self._clock = clock
        self.repetitions: Final = Repetitions()
        self._discarded: Final = DiscardedQueues(self.directory / DISCARDED, filesystem, self.repetitions)
        self._notify: Final = DeferredNotify(notify)
        self.journal: Final = Journal(
            self.directory,
            filesystem=filesystem,
            lanes=[LANE],
            config_version="",
            notify=self._notify,
            clock=clock,
            on_failure=self._fail,
            settings=self.settings.journal,
            boot_id=boot_id,
            first_epoch=max(1, clock.wall_ns() // 1_000_000_000),
            writing=writing,
            history_keep_ns=self.settings.keep_ns,
            history_max_bytes=self.settings.max_bytes,
            beside=self.references,
        )
        self._cleaner: Final = SpoolCleaner(
            self.journal,
            self.spool,
            self.references,
            clock=clock,
            max_bytes=self.settings.max_bytes,
            wait_ns=self.settings.release_after_ns,
            save_ns=self.settings.references_save_ns,
        )

    # Life.

    def open(self, destinations: Iterable[Destination]) -> tuple[str, ...]:
        """Recover; what a person should know of it. Blocking. Raises `StorageError` or `ConfigError`."""
        wanted = tuple(destinations)
        for one in wanted:
            check_name(one.name)
        recovery = self.journal.open()
        try:
            messages = (*(f"documents: {one}" for one in recovery.messages), *self._recover(wanted))
        except (OSError, GatewayError) as error:
            with suppress(StorageError):
                self.journal.close()
            if not isinstance(error, OSError):
                raise
            where = error.filename or self.directory
            raise StorageError(f"{where}: cannot be used: {error.strerror or error}") from error
        self._notify.begin()
        return messages

    def _recover(self, destinations: Iterable[Destination]) -> Iterator[str]:
        self.journal.register([LAYOUT])
        self.spool.open()
        for _, name in self.journal.orphans():
            self._queue(name)
        try:
            held = read_held(self.directory / HELD, self._filesystem)
        except StorageError as error:
            held = {}
            yield f"documents: {error}: every queue that was held is released"
        for name, reason in held.items():
            self._queue(name).held = reason
        self.configure(destinations)
        self._read_back()
        try:
            self._discarded.load()
        except StorageError as error:
            yield f"documents: {error}: use `replay` to send documents that `forget` discarded"
        if lost := self.references.digests() - self.spool.present():
            yield f"documents: {len(lost)} objects are missing in {self.spool.directory}"
        self.spool.remove_all_but(self.references.digests())
        for queue in self.queues.values():
            if queue.waiting and not queue.is_configured:
                yield f"documents: {queue.waiting} wait for {queue.name}, which is no longer configured"

    def configure(self, destinations: Iterable[Destination]) -> None:
        """These and no others get new documents. Raises `ConfigError`; what waits for others stays."""
        wanted = {check_name(one.name): one for one in destinations}
        for name in wanted:
            self._queue(name)
        for name, queue in self.queues.items():
            origin = wanted.get(name.removesuffix(REFUSED))
            queue.is_configured = origin is not None
            queue.max_bytes = queue.max_bytes if origin is None else origin.max_bytes

    def set_limits(self, *, keep_ns: int, max_bytes: int) -> None:
        """Change how long and how much is kept, while the store is open."""
        self.settings = msgspec.structs.replace(self.settings, keep_ns=keep_ns, max_bytes=max_bytes)
        self.journal.set_history_limits(keep_ns=keep_ns, max_bytes=max_bytes)
        self._cleaner.set_limit(max_bytes)

    def add_queue(self, name: str, *, max_bytes: int = _ANY) -> None:
        """Make sure that a queue exists. Its limit applies until the next `configure`."""
        self._queue(name).max_bytes = max_bytes

    def _queue(self, name: str) -> DocumentQueue:
        queue = self.queues.get(name)
        if queue is None:
            # Asked for again with more streams, the journal saves it with them before the next record.
            cursor = partial(
                self.journal.cursor, name, lane=LANE, keep_ns=_ANY, max_bytes=_ANY, full=OverflowPolicy.BLOCK
            )
            queue = self.queues[name] = DocumentQueue(
                name,
                journal=self.journal,
                cursor=cursor(streams=frozenset([stream_of([name])])),
                enlarge=lambda streams: cursor(streams=streams),
            )
        return queue

    def _read_back(self) -> None:
        """What waits, and which objects are named, since that was saved."""
        segments = self.journal.segments(LANE)
        upto = self.references.read(segments)
        recent = segments[-_RECENT_SEGMENTS:][0].after  # what may be repeated stands there
        place = 0
        for stored in self.documents(after=min([recent, upto, *(one.low for one in self.queues.values())])):
            while segments[place].last < stored.position:
                place += 1
            if stored.document.data is None and stored.position > upto:
                self.references.add(stored.document, stored.position, segments[place])
            self.repetitions.add(stored.document, stored.destinations, stored.position)
            for name in stored.destinations:
                queue = self.queues.get(name)
                if queue is not None and queue.is_waiting(stored.position):
                    queue.expect(stream_of(stored.destinations))
                    queue.count(stored.position, stored.document.size_bytes, stored.document.received_ns)

    def close(self) -> None:
        """Make everything durable. Blocking. Raises `StorageFull` or `StorageError`."""
        for queue in self.queues.values():
            queue.close()
        try:
            if self.journal.epoch and self.journal.failure is None:
                self._cleaner.close()
        finally:
            self.journal.close()

    def _fail(self, error: StorageError) -> None:
        for receipt in tuple(self._untold):
            self._settle(receipt, error)

    # What comes in.

    def put(
        self,
        document: Document,
        *,
        destinations: Iterable[str] = (),
        label: str = "",
        source: str = "",
        file_name: str = "",
        fields: Mapping[str, str] = _NO_FIELDS,
        note: str = "",
        origin: Position | None = None,
        translations: Mapping[str, Translation] = _NO_TRANSLATIONS,
        repeated_within_ns: int = 0,
    ) -> Receipt:
        """Accept a document; see `StoredDocument` for what is said of it.

        Tell its sender so once the receipt is committed, not before. Without destinations it is only kept.
        `repeated_within_ns`: the same bytes for the same destinations within this time are a repetition by a
        sender that missed our answer: they get a receipt, and are stored again only for destinations that
        refused or discarded them. Raises `StorageFull` if there is no room now and `StorageError` if the disk
        failed: nothing was accepted then, its object is gone, and the sender must send all of it again.
        """
        names = tuple(sorted(set(destinations)))
        queues = [self._known(name) for name in names]
        stream, now_ns = stream_of(names), self._clock.wall_ns()
        missing = self.repetitions.missing_at(document, stream, within_ns=repeated_within_ns, now_ns=now_ns)
        if missing:
            names, stream, queues = missing, stream_of(missing), [self._known(name) for name in missing]
        elif missing is not None:
            self.discard(document)
            return self.journal.save_cursors(LANE)  # behind the first one, so on disk after it
        if self.journal.failure is not None:  # not "no room": waiting would not help
            self.discard(document)
            raise self.journal.failure
        try:
            self._look_for_room(document, queues)
        except StorageFull:
            self.discard(document)
            raise
        for queue in queues:
            queue.expect(stream)
        epoch, number = self.journal.end(LANE)
        position = (self.journal.epoch, number + 1 if epoch == self.journal.epoch else 1)
        if not document.received_ns:
            document = msgspec.structs.replace(document, received_ns=now_ns)
        stored = StoredDocument(
            position=position,
            document=document,
            label=label,
            source=source,
            file_name=file_name,
            origin=origin,
            fields=dict(fields),
            note=note,
            translations={name: one for name, one in translations.items() if one.is_needed},
        )
        batch = to_batch(
            stored=stored,
            monotonic_ns=self._clock.monotonic_ns(),
            is_clock_synchronised=self._clock.is_synchronised(),
        )
        receipt = self.journal.append(batch, lane=LANE, stream=stream)
        if document.data is None:
            self.references.add(document, position, self.journal.segments(LANE)[-1])
            self.spool.settle(document.digest)
        self.repetitions.add(document, names, position)
        for queue in queues:
            queue.count(position, document.size_bytes, document.received_ns)
        receipt.on_commit(partial(_wake, queues))
        return receipt

    def tell(self, receipt: Receipt, then: Callable[[StorageError | None], None]) -> None:
        """Call `then` once it is on disk, or with why it will not be."""
        waiting = self._untold.get(receipt)
        if waiting is None:  # else others wait for the same write
            error = None if receipt.is_committed() else self.journal.failure
            if error is not None or receipt.is_committed():
                then(error)
                return
            waiting = self._untold[receipt] = deque()
            receipt.on_commit(partial(self._settle, receipt))
        waiting.append(then)

    def _settle(self, receipt: Receipt, error: StorageError | None = None) -> None:
        waiting = self._untold.pop(receipt, None)
        try:
            while waiting:
                waiting.popleft()(error)
        finally:
            if waiting:  # one of them raised: the others must still be told
                self._untold[receipt] = waiting
                self._notify(partial(self._settle, receipt, error))

    def discard(self, document: Document) -> None:
        """An object was written to the spool, and there will be no `put` for it."""
        if document.data is None:
            self._cleaner.discard(document.digest)

    def _known(self, name: str) -> DocumentQueue:
        queue = self.queues.get(name)
        if queue is None:
            raise InvariantError(f"destination {name!r} is not configured")
        return queue

    def _look_for_room(self, document: Document, queues: Iterable[DocumentQueue]) -> None:
        if document.data is not None and len(document.data) > self.settings.inline_bytes_max:
            raise InvariantError(
                f"{document!r}: at most {self.settings.inline_bytes_max} bytes stand in the journal: write it"
                " to the spool"
            )
        if document.data is None and not (
            self.spool.is_held(document.digest) or document.digest in self.references
        ):
            raise StorageError(f"{document!r}: its object is not in the spool any more: send it again")
        is_blocked = self.journal.is_blocked()
        full = [one for one in queues if not has_room(one, document.size_bytes)]
        for queue in queues if is_blocked else full:
            queue.refused += 1
        if is_blocked:
            raise StorageFull(f"{self.directory}: the disk is full or too slow for what comes in")
        if full:
            raise StorageFull(why_full(full[0], document.size_bytes))

    # Queues.

    def refuse(
        self, queue: DocumentQueue, delivery: Delivery, reason: str, *, parts: tuple[int, ...] = ()
    ) -> Receipt:
        """The destination will never take this one: put it aside, so that the others go on.

        `reason` may be read by people and must not have a patient's data. `parts`: as of `Translation`, where
        others have arrived.
        """
        aside = queue.name + REFUSED
        self._queue(aside).max_bytes = queue.max_bytes
        self._queue(aside).is_configured = queue.is_configured
        return self.move(queue, delivery, aside, note=reason, parts=parts)

    def refused(self, name: str) -> DocumentQueue | None:
        """What a destination refused, as a queue that only a person empties; None where there is nothing."""
        return self.queues.get(name + REFUSED)

    def move(
        self,
        queue: DocumentQueue,
        delivery: Delivery,
        destination: str,
        *,
        note: str = "",
        parts: tuple[int, ...] = (),
    ) -> Receipt:
        """Let another queue of the same destination have it instead of this one."""
        translation = delivery.stored.translations.get(destination.removesuffix(REFUSED))
        if translation is not None and parts:
            translation = msgspec.structs.replace(translation, parts=parts)
        self.replay(delivery.stored, destination, note=note, translation=translation)
        return queue.acknowledge(delivery, has_arrived=False)

    def replay(
        self,
        stored: StoredDocument,
        destination: str,
        *,
        note: str = "",
        translation: Translation | None = None,
    ) -> Receipt:
        """Deliver a document again that is still there: see `documents`. Raises as `put`."""
        return self.put(
            stored.document,
            destinations=[destination],
            label=stored.label,
            source=stored.source,
            file_name=stored.file_name,
            fields=stored.fields,
            note=note,
            origin=stored.id,
            translations={} if translation is None else {destination.removesuffix(REFUSED): translation},
        )

    def hold(self, name: str, reason: str) -> None:
        """Hand out nothing of this queue until it is released, also after a restart. It goes on filling."""
        self._known(name).held = reason
        self._save_held()

    def release(self, name: str) -> None:
        """Go on where it was held."""
        queue = self._known(name)
        queue.held = None
        self._save_held()
        queue.on_ready()

    def forget(self, name: str) -> None:
        """Give up what a destination refused, or everything that waits for one no longer configured."""
        queue = self._known(name)
        if queue.is_configured and not queue.is_aside:
            raise ConfigError(f"destination {name} is configured: take it out of the configuration first")
        if queue.waiting and not queue.is_aside:
            write = self._discarded.add(name, after=queue.low, last=self.journal.end(LANE))
            self.journal.run_soon(LANE, partial(try_to_write, write))
        queue.close()
        del self.queues[name]
        self.journal.forget(name, lane=LANE)
        self._save_held()

    def documents(self, *, after: Position = (0, 0), since_ns: int = 0) -> Iterator[StoredDocument]:
        """Everything that is still there behind a position, oldest first. Blocking, for any thread.

        `since_ns`: documents that came in before are not wanted, and may be left out.
        """
        recent = [one.after for one in self.journal.segments(LANE) if one.last_time_ns >= since_ns]
        after = max(after, recent[0]) if recent else after
        reader = self.journal.reader(LANE, after)
        try:
            while not reader.is_at_end:
                for record in reader.read():
                    yield from_record(record)
        finally:
            reader.close()

    def _save_held(self) -> None:
        held = {queue.name: queue.held for queue in self.queues.values() if queue.held is not None}
        write = partial(write_held, self.directory / HELD, self._filesystem, held)
        self.journal.run_soon(LANE, partial(try_to_write, write))

    def size_bytes(self) -> int:
        """Of all documents on disk."""
        return sum(segment.size for segment in self.journal.segments(LANE)) + self.references.total_bytes()

    # Care.

    def maintain(self) -> None:
        """What time brings: ages, bounds, saved cursors, objects that nobody wants. No I/O."""
        for queue in self.queues.values():
            queue.maintain()
        if self.journal.failure is None:
            self._cleaner.prepare()
        self.journal.maintain()
        if self.journal.failure is None:
            self._cleaner.clean()


def _wake(queues: Iterable[DocumentQueue]) -> None:
    for queue in queues:
        queue.on_ready()
