"""After a stop with pending confirmations, only documents that the receiver may not have
stored are resent.
"""

from __future__ import annotations

import asyncio

from gateway.core.contracts.document_transport import ConfirmationFollows
from gateway.features.documents.delivery.sender import DocumentSender
from tests.disk.faulty import FaultyFileSystem
from tests.features.documents.sending_rig import Peer, while_sending
from tests.features.documents.support import Bench
from tests.support.virtual_time import run


def test_a_stored_document_is_delivered_and_any_other_is_sent_again() -> None:
    async def main() -> None:
        bench = Bench(FaultyFileSystem())
        peer = Peer(
            ConfirmationFollows(asyncio.Future(), is_stored=lambda: True),
            ConfirmationFollows(asyncio.Future()),
        )
        for text in "12":
            bench.put(text, "lab")

        async def wait(_sender: DocumentSender) -> None:
            await asyncio.sleep(1)

        await while_sending(bench, peer, wait)
        await while_sending(bench, peer, wait)
        assert [text for text, _ in peer.received] == ["1", "2", "2"]
        assert (bench.store.queues["lab"].waiting, bench.store.queues["lab"].delivered) == (0, 2)

    run(main())
