"""A failed confirmation frees its document without the garbage collector, which runs rarely."""

from __future__ import annotations

import asyncio
import gc
from types import SimpleNamespace

import pytest

from gateway.core.contracts.document_transport import ConfirmationFollows, WaitsForEarlierVersion
from gateway.core.errors import LinkError
from gateway.features.documents.records import StoredDocument
from tests.features.documents.operations_rig import run_with_site

pytestmark = pytest.mark.slow

ATTEMPTS = 30


def count_documents():
    return sum(type(item) is StoredDocument for item in gc.get_objects())


@pytest.mark.parametrize("error", [WaitsForEarlierVersion, LinkError, TimeoutError, OSError])
def test_postponed_attempts_leave_no_copies_of_the_document(tmp_path, error):
    async def work(site):
        attempts = []

        def postpone(text):
            attempts.append(text)
            if len(attempts) < ATTEMPTS:
                outcome = asyncio.get_running_loop().create_future()
                outcome.set_exception(error())
                raise ConfirmationFollows(outcome)

        await site.until(lambda: "lab" in site.service.senders)
        site.service.senders["lab"]._confirmation_backoff = SimpleNamespace(wait_s=int, reset=int)
        site.respond, before = postpone, count_documents()
        await site.put("A")
        await site.until(lambda: site.lab)
        assert count_documents() - before < ATTEMPTS / 3

    gc.disable()
    try:
        run_with_site(tmp_path, work)
    finally:
        gc.enable()
