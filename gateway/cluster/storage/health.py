"""The `grpc.health.v1` service, with separate checks for reading and writing."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from grpc_health.v1 import health_pb2 as messages

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.drain import Drain
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_NOT_FOUND
from gateway.cluster.storage.rpc.calls import Call
from gateway.core.errors import GatewayError

READING: Final = "read"  # reads from the local copy, which may be outdated
WRITING: Final = "write"
PROBE_S: Final = 5.0  # how long the result of a write probe is cached
PROBE_TIMEOUT_S: Final = 3.0


class HealthService:
    """The gRPC health service.

    Names other than `read` and `write` are healthy only if both work, so that no client sees "healthy" while
    writes are rejected.
    """

    descriptor: Final = messages.DESCRIPTOR.services_by_name["Health"]

    def __init__(
        self, engine: Engine, copy: StoreCopy, names: tuple[str, ...], drain: Drain | None = None
    ) -> None:
        """Initialise the service.

        `names` are the known service names. Nothing is healthy while `drain` is active.
        """
        self._drain: Final = drain or Drain()
        self._engine: Final = engine
        self._copy: Final = copy
        self._names: Final = frozenset(("", READING, WRITING, *names))
        self._probing: Final = asyncio.Lock()
        self._probed_s = -PROBE_S
        self.write_error = ""  # error of the last write probe, or empty
        self.content_error = ""  # error of the last probe of the S3 store, or empty

    async def Check(self, request: messages.HealthCheckRequest, _call: Call) -> messages.HealthCheckResponse:  # noqa: N802
        """Return the serving status, as specified by grpc.health.v1."""
        if request.service not in self._names:
            raise Failure(
                REASON_NOT_FOUND,
                field="service",
                found=request.service,
                expected=", ".join(sorted(self._names - {""})),
            )
        return messages.HealthCheckResponse(status=await self._status(request.service))

    async def Watch(  # noqa: N802
        self, request: messages.HealthCheckRequest, _call: Call
    ) -> AsyncIterator[messages.HealthCheckResponse]:
        """Stream the current serving status and then each change, as specified by grpc.health.v1."""
        last_sent = None
        while True:
            status = messages.HealthCheckResponse.SERVICE_UNKNOWN
            if request.service in self._names:
                status = await self._status(request.service)
            if status != last_sent:
                yield messages.HealthCheckResponse(status=status)
            last_sent = status
            await asyncio.sleep(PROBE_S)

    async def _status(self, name: str) -> messages.HealthCheckResponse.ServingStatus:
        is_healthy = (name == WRITING or self._copy.is_loaded) and not self._drain.is_draining
        if is_healthy and name != READING:
            is_healthy = not self.content_error and await self.can_write()
        return (
            messages.HealthCheckResponse.SERVING if is_healthy else messages.HealthCheckResponse.NOT_SERVING
        )

    async def can_write(self) -> bool:
        """Return whether writes work, by probing with an empty write that must reach the disks
        of a majority.
        """
        async with self._probing:
            now_s = asyncio.get_running_loop().time()
            if now_s - self._probed_s >= PROBE_S:
                try:
                    async with asyncio.timeout(PROBE_TIMEOUT_S):
                        await self._engine.probe()
                except TimeoutError:
                    self.write_error = f"no write was confirmed within {PROBE_TIMEOUT_S:g} s"
                except GatewayError as error:
                    self.write_error = str(error)
                else:
                    self.write_error = ""
                self._probed_s = asyncio.get_running_loop().time()
        return not self.write_error
