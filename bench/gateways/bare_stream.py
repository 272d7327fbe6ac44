"""A baseline server for the cost of gRPC alone in an upload: it discards the chunks and returns dummy
receipts.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import grpc

from gateway.aio.host.loop import run
from gateway.cluster.storage.generated.object_service_pb2 import (
    ChunkReceipt,
    PutChunksRequest,
    PutChunksResponse,
)
from tests.support.grpc_stubs.object_service_pb2_grpc import (
    ObjectServiceServicer,
    add_ObjectServiceServicer_to_server,
)


class BareObjectService(ObjectServiceServicer):
    """An object service that implements only `PutChunks`."""

    async def PutChunks(  # noqa: N802
        self, requests: AsyncIterator[PutChunksRequest], _context: Any
    ) -> AsyncIterator[PutChunksResponse]:
        """Acknowledge each chunk without storing it."""
        async for request in requests:
            yield PutChunksResponse(receipt=ChunkReceipt(sha256=bytes(32), size=len(request.data)))


async def main() -> None:
    """Print the listening port and serve until terminated."""
    server = grpc.aio.server()
    add_ObjectServiceServicer_to_server(BareObjectService(), server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    print(json.dumps({"port": port}), flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    run(main())
