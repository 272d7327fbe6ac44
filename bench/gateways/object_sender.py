"""Uploads chunks over gRPC: `python -m bench.gateways.object_sender ADDRESS MEGABYTES [MB_A_SECOND]`.

It prints one line once connected, and then the elapsed time. The extra argument `commit` commits the chunks
as an object. `secret=…` is the secret of the application `bench`, for a server that requires a login.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import sys
import time

import grpc

from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated.application_service_pb2 import GetTokenRequest
from gateway.cluster.storage.generated.object_service_pb2 import CommitRequest, PutChunksRequest
from tests.support.grpc_stubs.application_service_pb2_grpc import ApplicationServiceStub
from tests.support.grpc_stubs.object_service_pb2_grpc import ObjectServiceStub


async def log_in(channel: grpc.aio.Channel, secret: str) -> tuple[tuple[str, str], ...]:
    """Log in and return the call metadata, which is empty without a secret."""
    if not secret:
        return ()
    request = GetTokenRequest(id="bench", secret=secret)
    response = await ApplicationServiceStub(channel).GetToken(request)
    return (("authorization", f"Bearer {response.token}"),)


async def main(address: str, count: int, per_s: float, *, secret: str, is_committed: bool) -> None:
    """Upload `count` chunks, each after the previous one has been acknowledged."""
    body, receipts, digest = os.urandom(CHUNK_BYTES), [], hashlib.sha256()
    async with grpc.aio.insecure_channel(address) as channel:
        await channel.channel_ready()
        print("{}", flush=True)
        stub = ObjectServiceStub(channel)
        metadata = await log_in(channel, secret)
        call, began_s = stub.PutChunks(metadata=metadata), time.monotonic()
        for number in range(count):
            data = os.urandom(16) + body[16:]  # make every chunk unique
            digest.update(data)
            await call.write(PutChunksRequest(data=data))
            response = await call.read()
            assert response is not grpc.aio.EOF, await call.details()
            receipts.append(response.receipt)
            if per_s:
                await asyncio.sleep(max(0.0, began_s + (number + 1) / per_s - time.monotonic()))
        await call.done_writing()
        if is_committed:
            key = f"bench/{os.getpid()}"
            request = CommitRequest(key=key, chunks=receipts, sha256=digest.digest())
            await stub.Commit(request, metadata=metadata)
    print(json.dumps({"seconds": time.monotonic() - began_s}), flush=True)


if __name__ == "__main__":
    words = [
        argument for argument in sys.argv[1:] if argument != "commit" and not argument.startswith("secret=")
    ]
    secrets = [argument.removeprefix("secret=") for argument in sys.argv if argument.startswith("secret=")]
    asyncio.run(
        main(
            words[0],
            int(words[1]),
            float(words[2]) if len(words) > 2 else 0.0,
            secret="".join(secrets),
            is_committed="commit" in sys.argv,
        )
    )
