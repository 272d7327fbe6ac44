"""What a member's process does for those of the others: it keeps chunks and gives them back."""

from __future__ import annotations

import hmac
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

import grpc

from gateway.cluster.storage.objects.chunk_files import DIGEST_BYTES, digest_of
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.members import PROOF, SERVICE, proof
from gateway.cluster.storage.shared_keys import SharedKey
from gateway.core.errors import GatewayError, StorageFull

_log = logging.getLogger("gateway.storage")


class ChunkExchange:
    """Methods of bytes. Each request proves that it comes from a member."""

    def __init__(self, disk: ChunkDisk, key: SharedKey) -> None:
        """`key`: the members' own."""
        self._disk: Final = disk
        self._key: Final = key
        self._last_refusal = ""

    def handler(self) -> Any:
        """For `add_generic_rpc_handlers`."""
        methods = {
            "Keep": self._keep,
            "Read": self._read,
            "Has": self._has,
            "Claim": self._claim,
            "Discard": self._discard,
        }
        handlers = {
            name: grpc.unary_unary_rpc_method_handler(partial(self._handle, method))
            for name, method in methods.items()
        }
        return grpc.method_handlers_generic_handler(SERVICE, handlers)

    async def _handle(
        self, method: Callable[[bytes, Any], Awaitable[bytes]], request: bytes, context: Any
    ) -> bytes:
        """Turn an expected error into a status. It is logged once, however many chunks it affects."""
        try:
            return await method(request, context)
        except GatewayError as error:
            if str(error) != self._last_refusal:
                self._last_refusal = str(error)
                _log.warning("a member's request for chunks is refused", extra={"reason": str(error)})
            is_full = isinstance(error, StorageFull)
            code = grpc.StatusCode.RESOURCE_EXHAUSTED if is_full else grpc.StatusCode.UNAVAILABLE
            await context.abort(code, str(error))
            raise  # not reached: `abort` raises

    async def _keep(self, request: bytes, context: Any) -> bytes:
        digest = await self._judged("Keep", request, context)
        await self._disk.keep(digest, request)
        return b""

    async def _discard(self, request: bytes, context: Any) -> bytes:
        await self._judged("Discard", request, context)
        if len(request) != DIGEST_BYTES:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "expected the digest of one chunk")
        await self._disk.discard(request)
        return b""

    async def _read(self, request: bytes, context: Any) -> bytes:
        await self._judged("Read", request, context)
        return await self._disk.read(request) or b""

    async def _has(self, request: bytes, context: Any) -> bytes:
        await self._judged("Has", request, context)
        return await _answer(request, self._disk.has)

    async def _claim(self, request: bytes, context: Any) -> bytes:
        await self._judged("Claim", request, context)
        return await _answer(request, self._disk.claim)

    async def _judged(self, method: str, request: bytes, context: Any) -> bytes:
        """The request's digest."""
        digest = await self._disk.reader.run(lambda: digest_of(request))
        given = next((value for name, value in context.invocation_metadata() if name == PROOF), b"")
        if not hmac.compare_digest(given, proof(self._key.value, method, digest)):
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, "only members of this site may ask")
        return digest


async def _answer(request: bytes, ask: Callable[[Sequence[bytes]], Awaitable[set[bytes]]]) -> bytes:
    """A byte for each digest of the request."""
    digests = [request[at : at + DIGEST_BYTES] for at in range(0, len(request), DIGEST_BYTES)]
    found = await ask(digests)
    return bytes(digest in found for digest in digests)
