"""What becomes of a document that its receiver refuses: as the destination's key `refused` says."""

from __future__ import annotations

import asyncio
from pathlib import Path

from drivers.hl7.config import Hl7Destination
from gateway.aio.clock import SystemClock
from gateway.config.document_models import EndSpec
from gateway.core.document import Document
from gateway.features.documents.ends import RunningDestination
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.router import DocumentService, QueueStatus
from gateway.features.documents.routes import Route
from gateway.features.documents.store import Destination
from tests.drivers.hl7.receivers import Caller, message, receiving
from tests.features.documents.site import SMALL
from tests.patience import patience


async def refuse_the_first(caller: Caller, data: bytes) -> None:
    caller.answer(data, "AE" if b"|C1|" in data else "AA")


async def nowhere(*_: object) -> None:
    """No uplink, and no patients."""


async def sent(folder: Path, keys: dict[str, str]) -> tuple[list[bytes], QueueStatus]:
    """What a receiver got of two messages, and their queue, once nothing more is sent."""
    service = DocumentService(folder, clock=SystemClock(), settings=SMALL)
    await service.start([Destination(name="lab")], [Route(to=("lab",))])
    async with receiving(refuse_the_first) as lab:
        model = Hl7Destination.model_validate({"driver": "hl7", "host": f"127.0.0.1:{lab.port}", **keys})
        spec = EndSpec(name="lab", driver="hl7", model=model)
        one = RunningDestination(spec, service, DocumentTranslations({}), nowhere, nowhere)
        for number in (1, 2):
            await service.accept(Document.of("hl7v2", message(number)), fields={})
        running = asyncio.create_task(one.run())
        async with asyncio.timeout(patience(10)):
            while service.status()[0].waiting and not service.status()[0].held:  # noqa: ASYNC110 - soon
                await asyncio.sleep(0.001)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        one.transport.close()
    (queue,) = service.status()
    await service.stop()
    return lab.messages, queue


def test_it_is_put_aside_and_the_others_go_on(tmp_path: Path) -> None:
    messages, queue = asyncio.run(sent(tmp_path, {}))
    assert messages == [message(1), message(2)]
    assert (queue.waiting, queue.refused, queue.delivered, queue.held) == (0, 1, 1, None)


def test_it_holds_the_queue_where_that_is_configured(tmp_path: Path) -> None:
    messages, queue = asyncio.run(sent(tmp_path, {"refused": "hold"}))
    assert messages == [message(1)]
    assert (queue.waiting, queue.refused, queue.delivered) == (2, 0, 0)
    assert queue.held == "a document was refused: the receiver answered AE"
