"""Receive update notifications over the fleet server's gRPC stream.

Imported only if `fleet: stream` is set.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import grpc

from gateway.aio.grpc_channel import open_grpc_channel
from gateway.aio.tasks.backoff import Backoff
from gateway.fleet.generated.news_service_pb2 import DESCRIPTOR, WatchRequest, WatchResponse
from gateway.fleet.locations import Locations
from gateway.fleet.settings import Address

_log = logging.getLogger("gateway.fleet")

FIRST_RESPONSE_TIMEOUT_S: Final = 60.0
RETRY_FIRST_S: Final = 2.0
RETRY_LIMIT_S: Final = 600.0
WATCH: Final = f"/{DESCRIPTOR.services_by_name['NewsService'].full_name}/Watch"
_OPTIONS: Final = (
    # Every fleet server's certificate has this name. The CA authenticates the server, not its address.
    ("grpc.ssl_target_name_override", "localhost"),
    ("grpc.max_receive_message_length", 1024),
    ("grpc.keepalive_time_ms", 240_000),  # routers drop an idle connection after five minutes
    ("grpc.http2.max_pings_without_data", 0),
)


async def follow_announcements(locations: Locations, server: Address, notified: Callable[[], None]) -> None:
    """Call `notified()` for each announcement, including any made while the stream was down.

    Runs until cancelled.
    """
    backoff = Backoff(first_s=RETRY_FIRST_S, limit_s=RETRY_LIMIT_S)
    seen: str | None = None
    is_down = False
    while True:
        try:
            async for mark in stream_announcements(locations, server):
                if seen not in {None, mark}:
                    notified()
                seen, is_down = mark, False
                backoff.reset()
        except (grpc.aio.AioRpcError, OSError) as error:
            if not is_down:
                reason = error if isinstance(error, OSError) else error.details()
                facts = {"server": str(server), "reason": str(reason)}
                _log.warning(
                    "notification stream is down: the agent polls at its normal interval", extra=facts
                )
            is_down = True
        await asyncio.sleep(backoff.wait_s())


async def stream_announcements(locations: Locations, server: Address) -> AsyncIterator[str]:
    """Open one stream and yield the mark of each announcement. Raises `grpc.aio.AioRpcError` or `OSError`."""
    credentials = grpc.ssl_channel_credentials(
        root_certificates=locations.authority.read_bytes(),
        private_key=locations.signing_key.read_bytes(),
        certificate_chain=locations.certificate.read_bytes(),
    )
    async with open_grpc_channel(str(server), credentials, _OPTIONS) as channel:
        watch: Any = channel.unary_stream(
            WATCH,
            request_serializer=WatchRequest.SerializeToString,
            response_deserializer=WatchResponse.FromString,
        )
        call = watch(WatchRequest())
        try:  # a call that reaches a server during its shutdown gets no response and is never ended
            async with asyncio.timeout(FIRST_RESPONSE_TIMEOUT_S):
                response = await call.read()
        except TimeoutError:
            raise TimeoutError(f"no response within {FIRST_RESPONSE_TIMEOUT_S:g} s") from None
        while isinstance(response, WatchResponse):
            yield response.mark
            response = await call.read()
