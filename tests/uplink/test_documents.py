"""Values published as local documents wait while the documents service is unavailable."""

from __future__ import annotations

import asyncio
import logging
from types import SimpleNamespace

import pytest

from gateway.core.errors import StorageError
from gateway.pipeline.flow.uplink import Route
from gateway.uplink.documents.uplink import WARN_AFTER_FAILURES, DocumentsWriter
from tests.support.virtual_time import run
from tests.uplink.mqtt.flow_rig import FakeOutbox


@pytest.mark.parametrize(("refused", "warnings"), [(1, 0), (WARN_AFTER_FAILURES + 2, 1)])
def test_brief_unavailability_is_not_logged_and_a_long_one_is_logged_once(
    refused: int, warnings: int, caplog: pytest.LogCaptureFixture
) -> None:
    left, stored = [refused], asyncio.Event()

    async def accept(_topic: bytes, _payload: bytes) -> None:
        left[0] -= 1
        if left[0] >= 0:
            raise StorageError("documents are not being accepted at the moment")
        stored.set()

    async def go() -> None:
        outbox = FakeOutbox()
        outbox.waiting.append(1)
        route = Route(
            rule=0,
            messages=lambda _batch, *, historical: [(b"t", b"1")],
            qos=1,
            retain=False,
            live_first=False,
        )
        writer = DocumentsWriter("docs", SimpleNamespace(accept_document=accept))  # type: ignore[arg-type]  # as here
        writer.connect(SimpleNamespace(lanes=[[outbox]], routes=lambda _stream, _layout: (route,)))  # type: ignore[arg-type]  # as here
        task = asyncio.ensure_future(writer.run())
        await stored.wait()
        await asyncio.sleep(0.1)
        assert outbox.acknowledged == [1]
        task.cancel()

    with caplog.at_level(logging.WARNING):
        run(go())
    assert len(caplog.records) == warnings
