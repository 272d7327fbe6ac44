"""Changing `keep` and `max` while the store is open."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.core.documents.document import Document
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.records import LANE
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination
from tests.features.documents.site import SMALL
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout

DAY_NS = 86_400 * 10**9


async def accept(_delivery: object) -> None:
    """Accept the document."""


@pytest.mark.parametrize(("keep_ns", "max_bytes"), [(0, 1 << 30), (DAY_NS, 1)])
@reaches("gateway.features.documents.config.DocumentsSection.max_bytes")
def test_retention_starts_and_stops_when_the_limits_change(
    tmp_path: Path, keep_ns: int, max_bytes: int
) -> None:
    async def work() -> None:
        settings = msgspec.structs.replace(SMALL, keep_ns=0)
        service = DocumentService(tmp_path, clock=SystemClock(), settings=settings)
        await service.start([Destination(name="lab")], [Route(to=("lab",))])
        store, _ = service.require_open()
        sender = asyncio.create_task(service.deliver("lab", accept))

        def retained_bytes() -> int:
            store.maintain()
            assert store.journal.retention is not None
            return store.journal.retention.stats().kept_bytes

        store.set_limits(keep_ns=DAY_NS, max_bytes=1 << 30)
        async with asyncio.timeout(scaled_timeout(20)):
            while not retained_bytes():
                await service.accept(Document.of("hl7v2", b"MSH|"), fields={})
                store.journal.seal(LANE)
                store.journal.save_cursors(LANE)
        oldest = store.journal.segments(LANE)[0].after
        store.set_limits(keep_ns=keep_ns, max_bytes=max_bytes)
        store.maintain()
        assert store.journal.segments(LANE)[0].after > oldest
        sender.cancel()
        await asyncio.gather(sender, return_exceptions=True)
        await service.stop()

    asyncio.run(work())
