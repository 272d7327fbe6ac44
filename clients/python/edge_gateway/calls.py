"""Unary calls with retries.

Reads are simply repeated; writes carry an identity that lets any gateway deduplicate them.
"""

from __future__ import annotations

import asyncio
import time
from typing import Any, Final

import grpc

from edge_gateway.attempts import Attempts
from edge_gateway.errors import EdgeGatewayError, NotAuthenticated, Unknown, error_of
from edge_gateway.gateways import Gateways
from edge_gateway.generated.entry_pb2 import WriteIdentity
from edge_gateway.generated.gateway_service_pb2 import CommandRequest
from edge_gateway.generated.storage_service_pb2 import OpenSessionRequest, WriteRequest
from edge_gateway.limits import check_request

ATTEMPT_S: Final = 5.0  # response timeout before another gateway is tried


class Calls:
    """Makes unary calls. `read` and `change` retry until a gateway responds or the timeout expires."""

    def __init__(self, gateways: Gateways, timeout_s: float) -> None:
        self.gateways: Final = gateways
        self.timeout_s: Final = timeout_s
        self._opening: Final = asyncio.Lock()
        self._session = ""
        self._serial = 0
        self._in_flight: Final[dict[int, None]] = {}

    async def read(self, name: str, request: Any, *, began_s: float | None = None) -> Any:
        """Send an idempotent request and return the response. Raises `EdgeGatewayError`.

        `began_s` is the `time.monotonic()` from which the timeout counts; the default is now.
        """
        check_request(request)
        return await self._request(name, request, Attempts(self.gateways, self.timeout_s, began_s=began_s))

    async def change(
        self, name: str, request: Any, *, work_s: float = 0.0, began_s: float | None = None
    ) -> Any:
        """Send a request that is applied only once, however often it is retried.

        `work_s` is added to the timeout.
        """
        check_request(request)
        began_s = time.monotonic() if began_s is None else began_s
        while True:
            session = self._session or await self._open(began_s)
            self._serial += 1
            serial = self._serial
            self._in_flight[serial] = None
            completed_serial = next(iter(self._in_flight)) - 1
            request.identity.CopyFrom(WriteIdentity(session=session, serial=serial, settled=completed_serial))
            attempts = Attempts(self.gateways, self.timeout_s, is_change=True, work_s=work_s, began_s=began_s)
            try:
                return await self._request(name, request, attempts)
            except EdgeGatewayError as error:
                if error.field != "identity.session":
                    raise
                if self._session == session:
                    self._session = ""
                if attempts.may_have_happened:
                    raise Unknown(str(error), field=error.field) from None
            finally:
                del self._in_flight[serial]

    async def command(self, request: CommandRequest, within_s: float) -> Any:
        """Send a command without retrying it: only the gateway that received it knows whether it was
        executed.
        """
        check_request(request)
        attempts = Attempts(self.gateways, self.timeout_s, is_change=True)
        while True:
            gateway, metadata = await attempts.begin()
            try:
                call = gateway.call("GatewayService/Command")
                return await call(
                    request, metadata=metadata, timeout=within_s + min(ATTEMPT_S, attempts.left_s)
                )
            except grpc.aio.AioRpcError as failed:
                error = error_of(failed)
                if not isinstance(error, NotAuthenticated):
                    raise error from None
                await attempts.failed(error)

    async def _open(self, began_s: float) -> str:
        async with self._opening:
            if not self._session:
                opened = await self.read("StorageService/OpenSession", OpenSessionRequest(), began_s=began_s)
                self._session = opened.session
            return self._session

    async def _request(self, name: str, request: Any, attempts: Attempts) -> Any:
        while True:
            gateway, metadata = await attempts.begin()
            try:
                timeout = attempts.patience_s(ATTEMPT_S)
                if isinstance(request, WriteRequest):
                    return await gateway.writes.write(request, metadata, timeout)
                return await gateway.call(name)(request, metadata=metadata, timeout=timeout)
            except grpc.aio.AioRpcError as failed:
                await attempts.failed(error_of(failed))
            except EdgeGatewayError as error:
                await attempts.failed(error)
