"""Writes messages to the document store in order, and acknowledges each record once it is stored."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site, UplinkSpec
from gateway.core.bounded import QueueLevel
from gateway.core.driver import LinkState
from gateway.core.errors import Problem, StorageError
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.uplink import Counters, UplinkFeed, UplinkPorts, UplinkReport
from gateway.uplink.undeliverable import UndeliverableRecords, drop_unrouted

_log = logging.getLogger("gateway.uplink")

BATCH_MAX: Final = 64  # maximum number of records stored with one sync
RETRY_S: Final = 1.0
# failures before a warning: the store is briefly unavailable at startup and reload
WARN_AFTER_FAILURES: Final = 5


class DocumentsWriter:
    """The `Uplink` that writes messages to the document store."""

    def __init__(self, name: str, ports: UplinkPorts) -> None:
        self._name: Final = name
        self._accept: Final = ports.accept_document
        self._woken: Final = asyncio.Event()
        self._queue: Final = DeliveryQueue(self._woken.set)
        self._counters: Final = Counters()
        self._undeliverable: Final = UndeliverableRecords(name, self._counters)
        self._feed: UplinkFeed
        self._last_error = ""
        self._failures = 0  # consecutive failed attempts
        self._in_flight = 0

    def connect(self, feed: UplinkFeed) -> None:
        """Attach the feed that supplies records and routes."""
        self._feed = feed
        self._queue.connect(feed.lanes)

    def wake(self) -> None:
        """Wake the writer so that it checks for new records."""
        self._woken.set()

    async def run(self) -> None:
        """Store queued records until cancelled."""
        self._queue.online()
        try:
            while True:
                self._woken.clear()
                while entries := self._take_batch():
                    await self._store(entries)
                await self._woken.wait()
        finally:
            self._queue.offline()

    @property
    def is_idle(self) -> bool:
        """Whether no record is being stored."""
        return not self._in_flight

    def report(self) -> UplinkReport:
        """Return the uplink's state and counters."""
        counters = self._counters
        return UplinkReport(
            state=LinkState.DOWN if self._last_error else LinkState.UP,
            address="documents of this gateway",
            reason=self._last_error,
            in_flight=self._in_flight,
            in_flight_max=BATCH_MAX,
            published=counters.published,
            acknowledged=counters.acknowledged,
            quarantined=counters.quarantined,
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return no queue depths, because this uplink buffers nothing."""
        return ()

    # Helpers

    def _take_batch(self) -> list[DeliveryEntry]:
        entries: list[DeliveryEntry] = []
        while len(entries) < BATCH_MAX and (entry := self._queue.take()) is not None:
            entries.append(entry)
        return entries

    async def _store(self, entries: list[DeliveryEntry]) -> None:
        """Store all entries, retrying from the first one that fails until it succeeds."""
        self._in_flight = len(entries)
        try:
            while entries:
                # each task writes before its first await, which keeps the order
                async with asyncio.TaskGroup() as tasks:
                    stored = [tasks.create_task(self._try_store(entry)) for entry in entries]
                done = [task.result() for task in stored]
                count = done.index(False) if False in done else len(done)
                for entry in entries[:count]:
                    entry.delivered()
                self._counters.acknowledged += count
                entries, self._in_flight = entries[count:], len(entries) - count
                self._failures = self._failures + 1 if entries else 0
                if self._failures == WARN_AFTER_FAILURES:
                    _log.warning(
                        "cannot store values as documents, retrying",
                        extra={"uplink": self._name, "reason": self._last_error},
                    )
                if entries:
                    await asyncio.sleep(RETRY_S)
        finally:
            self._queue.send_again(entries)
            self._in_flight = 0

    async def _try_store(self, entry: DeliveryEntry) -> bool:
        try:
            routes = self._feed.routes(entry.stream, entry.batch.layout)
            drop_unrouted(entry, routes)
            messages = [
                message
                for route in routes
                for message in route.messages(entry.batch, historical=entry.is_historical)
            ]
        except Exception as error:  # noqa: BLE001 - a record that cannot be encoded must not block the next
            self._undeliverable.encoding_failed(entry, error)
            return True
        for topic, payload in messages:
            try:
                await self._accept(topic, payload)
            except StorageError as error:
                self._last_error = str(error)
                return False
            except ValueError as error:
                self._undeliverable.rejected(entry, str(error))
            self._counters.published += 1
        self._last_error = ""
        return True


class CompiledDocuments:
    """The `CompiledUplink` of a `documents` uplink."""

    def __init__(self, site: Site, spec: UplinkSpec) -> None:
        self.made_from: Final = (spec,)
        self._name: Final = spec.name
        self.problems: Final[Sequence[Problem]] = (
            ()
            # While the `documents` section is skipped, the messages wait in the journal.
            if site.section(DocumentsSpec) is not None or "documents" in site.left_out_sections
            else (
                Problem(
                    ("uplinks", spec.name),
                    "no documents section",
                    "a documents section with a route from this uplink",
                ),
            )
        )

    def make_uplink(self, ports: UplinkPorts) -> DocumentsWriter:
        """Create the writer for this uplink."""
        return DocumentsWriter(self._name, ports)
