"""A destination validates a document again if a reload has changed it between two attempts."""

from __future__ import annotations

import asyncio
from contextlib import closing

from drivers.fhir.rest.outgoing_validation import OutgoingValidator
from gateway.aio.detached_worker import DetachedWorker


def test_a_changed_document_is_validated_again():
    async def work():
        with closing(DetachedWorker("validation")) as thread:
            validator = OutgoingValidator([], [], refuses=True, thread=thread)
            assert await validator.check("1/1", b'{"resourceType":"Patient","gender":"male"}') is None
            assert await validator.check("1/1", b'{"resourceType":"Patient","gender":"M"}') is not None

    asyncio.run(work())
