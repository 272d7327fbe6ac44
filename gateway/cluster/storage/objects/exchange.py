"""The gRPC service through which other members store and read chunks on this member."""

from __future__ import annotations

import asyncio
import hmac
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

import grpc

from gateway.cluster.storage.entries import DIGEST_BYTES, digests_of
from gateway.cluster.storage.objects.chunk_files import digest_of
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.members import PROOF, SERVICE, proof
from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.shared_keys import SharedKey
from gateway.core.errors import GatewayError, StorageError, StorageFull

_log = logging.getLogger("gateway.storage")

NEEDS_TIMEOUT_S: Final = 5.0  # shorter than the caller's, which would count this member as unreachable


class ChunkExchange:
    """The chunk service's methods, which take and return raw bytes.

    Each request is authenticated as a member's.
    """

    def __init__(self, disk: ChunkDisk, key: SharedKey, needs: ChunkNeeds) -> None:
        """Create the service. `key` is the secret shared by the site's members."""
        self._disk: Final = disk
        self._key: Final = key
        self._needs: Final = needs
        self._last_error = ""

    def handler(self) -> Any:
        """Return the handler to pass to `add_generic_rpc_handlers`."""
        methods = {
            "Keep": self._keep,
            "Read": self._read,
            "Has": self._has,
            "Claim": self._claim,
            "Discard": self._discard,
            "Needs": self._needed,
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
            if str(error) != self._last_error:
                self._last_error = str(error)
                _log.warning("chunk request from another member failed", extra={"reason": str(error)})
            is_full = isinstance(error, StorageFull)
            code = grpc.StatusCode.RESOURCE_EXHAUSTED if is_full else grpc.StatusCode.UNAVAILABLE
            await context.abort(code, str(error))
            raise  # not reached: `abort` raises

    async def _keep(self, request: bytes, context: Any) -> bytes:
        digest = await self._authenticate("Keep", request, context)
        await self._disk.keep(digest, request)
        return b""

    async def _discard(self, request: bytes, context: Any) -> bytes:
        await self._authenticate("Discard", request, context)
        if len(request) != DIGEST_BYTES:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "expected the digest of one chunk")
        await self._disk.discard(request)
        return b""

    async def _read(self, request: bytes, context: Any) -> bytes:
        await self._authenticate("Read", request, context)
        return await self._disk.read(request) or b""

    async def _has(self, request: bytes, context: Any) -> bytes:
        await self._authenticate("Has", request, context)
        if not request:  # a ping
            return self._disk.epoch
        return await _presence_response(request, self._disk.has)

    async def _claim(self, request: bytes, context: Any) -> bytes:
        await self._authenticate("Claim", request, context)
        return await _presence_response(request, self._disk.claim)

    async def _needed(self, request: bytes, context: Any) -> bytes:
        await self._authenticate("Needs", request, context)
        try:
            async with asyncio.timeout(NEEDS_TIMEOUT_S):
                return await _presence_response(request, self._needs.among)
        except (TimeoutError, StorageError):  # health reports the index's failure
            return b""

    async def _authenticate(self, method: str, request: bytes, context: Any) -> bytes:
        """Authenticate a request and return its digest."""
        digest = await self._disk.reader.run(lambda: digest_of(request))
        signature = next((value for name, value in context.invocation_metadata() if name == PROOF), b"")
        if not hmac.compare_digest(signature, proof(self._key.value, method, digest)):
            await context.abort(
                grpc.StatusCode.UNAUTHENTICATED, "only members of this site may call this service"
            )
        return digest


async def _presence_response(
    request: bytes, lookup: Callable[[Sequence[bytes]], Awaitable[set[bytes]]]
) -> bytes:
    """Return one byte per digest in the request: 1 if the chunk is present, otherwise 0."""
    digests = list(digests_of(request))
    present = await lookup(digests)
    return bytes(digest in present for digest in digests)
