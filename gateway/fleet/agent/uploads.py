"""Uploads the logs and support files that the fleet server requests."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.core.clock import Clock
from gateway.core.formatting import size
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.upstream import Upstream
from gateway.fleet.diagnostics import (
    CHUNK_BYTES,
    ERROR_CHARACTERS_MAX,
    FILE_BYTES_MAX,
    TURNED_OFF,
    Chunk,
    FileRequest,
)
from gateway.fleet.errors import FleetError

_log = logging.getLogger("gateway.fleet")

ATTEMPTS_MAX: Final = 3  # per request
REQUESTS_MAX: Final = 2  # per response: the log and the support file
CHUNK_PAUSE_S: Final = 0.1  # stays below the server's limit on requests per second


class Uploads:
    """The uploader.

    It handles one request at a time on a separate connection, so check-ins continue meanwhile.
    """

    def __init__(self, gateway: Gateway, clock: Clock, main_file: Callable[[], str]) -> None:
        """Create the uploader.

        `main_file()` returns the path of the gateway's configuration, or an empty string.
        """
        self._gateway: Final = gateway
        self._clock: Final = clock
        self._main_file: Final = main_file
        self._requests: tuple[FileRequest, ...] = ()
        self._attempts: dict[str, int] = {}  # by request ID; set to `ATTEMPTS_MAX` once the file is uploaded
        self._wake: Final = asyncio.Event()

    def set_requests(self, requests: tuple[FileRequest, ...]) -> None:
        """Set the open requests from the response to a check-in."""
        self._requests = requests[:REQUESTS_MAX]
        self._attempts = {request.id: self._attempts.get(request.id, 0) for request in self._requests}
        self._wake.set()

    async def run(self) -> None:
        """Run until cancelled. A failed upload is retried after the next check-in."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            for request in self._requests:
                attempts = self._attempts.get(request.id, ATTEMPTS_MAX)
                if attempts >= ATTEMPTS_MAX:
                    continue
                try:
                    await self._upload(await self._chunks(request))
                except FleetError as error:
                    _log.warning("upload failed", extra={"file": request.kind, "reason": str(error)})
                    self._attempts[request.id] = attempts + 1
                else:
                    self._attempts[request.id] = ATTEMPTS_MAX

    async def _chunks(self, request: FileRequest) -> list[Chunk]:
        facts = {"file": request.kind[:40], "by": request.by[:200]}
        try:
            data = await self._collect(request.kind)
        except FleetError as error:
            _log.warning("file request from the fleet server rejected", extra=facts | {"reason": str(error)})
            return [Chunk(id=request.id, error=str(error)[:ERROR_CHARACTERS_MAX])]
        _log.info("uploading a file to the fleet server", extra=facts | {"bytes": len(data)})
        digest = hashlib.sha256(data).hexdigest()
        return [
            Chunk(
                id=request.id,
                offset=offset,
                data=data[offset : offset + CHUNK_BYTES],
                total_bytes=len(data),
                sha256=digest,
            )
            for offset in range(0, len(data) or 1, CHUNK_BYTES)
        ]

    async def _collect(self, kind: str) -> bytes:
        if not self._gateway.settings.remote_support:
            raise FleetError(TURNED_OFF)
        # imported lazily: rarely needed
        from gateway.fleet.agent.collecting import collect_log, collect_support

        locations = self._gateway.locations
        main_file = str(locations.configuration) if locations.is_installed else self._main_file()
        if kind == "log":
            data = await collect_log(locations, main_file)
        elif kind == "support":
            data = await collect_support(locations, main_file)
        else:
            raise FleetError(f"found a request for {kind!r:.40}, expected log or support")
        if len(data) > FILE_BYTES_MAX:
            raise FleetError(
                f"the file is {size(len(data))}, expected at most {size(FILE_BYTES_MAX)}: run `gateway "
                "support` on the gateway"
            )
        return data

    async def _upload(self, chunks: list[Chunk]) -> None:
        gateway = self._gateway
        upstream = Upstream(gateway.locations, gateway.identity, gateway.settings, self._clock)
        with contextlib.closing(upstream):
            for chunk in chunks:
                await BlockingCall("upload", partial(upstream.upload, chunk)).result()
                speed = gateway.settings.bytes_per_s
                await asyncio.sleep(max(CHUNK_PAUSE_S, len(chunk.data) / speed if speed else 0))
