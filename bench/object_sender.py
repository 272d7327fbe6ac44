"""Uploads chunks over gRPC: `python -m bench.object_sender ADDRESS MEGABYTES [MB_A_SECOND]`.

Prints a line once it is connected, then how long it took. `commit` behind them: with an object in the end.
`secret=…`: that of the application `bench`, where the server wants to know who sends.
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
from gateway.cluster.storage.generated.application_service_pb2_grpc import ApplicationServiceStub
from gateway.cluster.storage.generated.object_service_pb2 import CommitRequest, PutChunksRequest
from gateway.cluster.storage.generated.object_service_pb2_grpc import ObjectServiceStub


async def log_in(channel: grpc.aio.Channel, secret: str) -> tuple[tuple[str, str], ...]:
    """What calls need."""
    if not secret:
        return ()
    request = GetTokenRequest(id="bench", secret=secret)
    found = await ApplicationServiceStub(channel).GetToken(request)
    return (("authorization", f"Bearer {found.token}"),)


async def main(address: str, count: int, per_s: float, *, secret: str, is_committed: bool) -> None:
    """Each chunk follows once the one before is acknowledged."""
    body, receipts, whole = os.urandom(CHUNK_BYTES), [], hashlib.sha256()
    async with grpc.aio.insecure_channel(address) as channel:
        await channel.channel_ready()
        print("{}", flush=True)
        stub = ObjectServiceStub(channel)
        who = await log_in(channel, secret)
        call, began_s = stub.PutChunks(metadata=who), time.monotonic()
        for number in range(count):
            data = os.urandom(16) + body[16:]  # no chunk is like another one
            whole.update(data)
            await call.write(PutChunksRequest(data=data))
            answer = await call.read()
            assert answer is not grpc.aio.EOF, await call.details()
            receipts.append(answer.receipt)
            if per_s:
                await asyncio.sleep(max(0.0, began_s + (number + 1) / per_s - time.monotonic()))
        await call.done_writing()
        if is_committed:
            key = f"bench/{os.getpid()}"
            request = CommitRequest(key=key, chunks=receipts, sha256=whole.digest())
            await stub.Commit(request, metadata=who)
    print(json.dumps({"seconds": time.monotonic() - began_s}), flush=True)


if __name__ == "__main__":
    words = [word for word in sys.argv[1:] if word != "commit" and not word.startswith("secret=")]
    secrets = [word.removeprefix("secret=") for word in sys.argv if word.startswith("secret=")]
    asyncio.run(
        main(
            words[0],
            int(words[1]),
            float(words[2]) if len(words) > 2 else 0.0,
            secret="".join(secrets),
            is_committed="commit" in sys.argv,
        )
    )
