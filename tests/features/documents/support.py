"""A document store on an in-memory file system, with a virtual clock."""

from __future__ import annotations

from gateway.core.documents.document import Document
from gateway.disk.filesystem import FileSystem
from gateway.features.documents.storage.queue import DocumentQueue
from gateway.features.documents.storage.store import Destination, DocumentSettings, DocumentStore
from gateway.pipeline.journal.jobs import WriteMode
from gateway.pipeline.journal.settings import JournalSettings
from tests.pipeline.journal.support import JOURNAL_DIR, ManualClock

SMALL = DocumentSettings(
    inline_bytes_max=200,
    release_after_ns=0,
    references_save_ns=0,
    journal=JournalSettings(segment_bytes=1600, cursor_save_ms=1000, mark_ms=1000, commit_interval_ms=0),
)
BOTH = ("archive", "lab")


class Bench:
    """One run of a store. Create another on the same disk to simulate a restart."""

    def __init__(
        self,
        disk: FileSystem,
        *,
        clock: ManualClock | None = None,
        settings: DocumentSettings = SMALL,
        destinations=BOTH,
        max_bytes: int = 1 << 30,
        optional=(),
    ):
        self.clock = clock or ManualClock()
        self.disk = disk
        self.store = DocumentStore(
            JOURNAL_DIR,
            filesystem=disk,
            notify=lambda call: call(),
            clock=self.clock,
            settings=settings,
            boot_id="boot-1",
            writing=WriteMode.CALLER,
        )
        self.messages = self.store.open(
            [
                Destination(name=name, max_bytes=max_bytes, is_optional=name in optional)
                for name in destinations
            ]
        )

    def put(self, text: str, *destinations: str, **more):
        """Store a document and commit it to disk."""
        receipt = self.store.put(message(text), destinations=destinations or BOTH, **more)
        self.store.journal.commit()
        assert receipt.is_committed()

    def spool_object(self, data: bytes) -> Document:
        """Write an object to the spool, without a record that refers to it."""
        incoming = self.store.spool.start_object("dicom")
        incoming.write(data[:100])
        incoming.write(data[100:])
        return incoming.finish()

    def maintain(self) -> None:
        """Advance the clock by a second, and run the periodic maintenance."""
        self.clock.now_ns += 1_000_000_000
        for _ in range(3):  # a maintenance step may wait for a commit
            self.store.maintain()
            self.store.journal.commit()

    def close(self) -> None:
        self.store.close()


def message(text: str) -> Document:
    return Document.of("hl7v2", text.encode())


def deliver(bench: Bench, name: str, count: int = 1 << 30) -> list[str]:
    """Deliver up to `count` documents from a queue, committing each acknowledgement before the next."""
    queue: DocumentQueue = bench.store.queues[name]
    texts = []
    while len(texts) < count and (delivery := queue.read()) is not None:
        texts.append(b"".join(bench.store.spool.chunks(delivery.stored.document)).decode())
        queue.acknowledge(delivery)
        bench.store.journal.commit()
    return texts
