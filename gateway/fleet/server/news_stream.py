"""Tells gateways of news over a gRPC stream. Imported only where `fleet: server: stream` is set."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError

from gateway.aio.grpc_connections import GrpcConnections
from gateway.core.components import ListenerLoad
from gateway.fleet.errors import FleetError
from gateway.fleet.generated.news_service_pb2 import DESCRIPTOR, WatchRequest, WatchResponse
from gateway.fleet.local_socket import Question
from gateway.fleet.news import ACTION, News
from gateway.fleet.server.authority import Authority
from gateway.fleet.server.https import Peer
from gateway.fleet.settings import Address

STREAMS_MAX: Final = 4096
OF_ONE_GATEWAY_MAX: Final = 2  # above it the oldest ends: its line may be dead
_OPTIONS: Final = (
    ("grpc.so_reuseport", 0),
    ("grpc.max_allowed_incoming_connections", STREAMS_MAX),
    ("grpc.server_handshake_timeout_ms", 30_000),
    ("grpc.max_connection_idle_ms", 60_000),
    ("grpc.max_receive_message_length", 1024),
    ("grpc.http2.min_ping_interval_without_data_ms", 60_000),  # what gateways may do
)


class NewsStream:
    """Have it `listen`, then `stop` it."""

    def __init__(
        self, address: Address, news: News, authority: Authority, member_behind: Callable[[Peer], str]
    ) -> None:
        self._news: Final = news
        self._authority: Final = authority
        self._member_behind: Final = member_behind
        self._streams: Final[dict[asyncio.Future[None], Peer]] = {}  # oldest first; cancelled to end one
        self._connections: Final = GrpcConnections("fleet stream", STREAMS_MAX)
        self._server: grpc.aio.Server | None = None
        self._shown = b""  # the hash of its certificate
        self.address = address  # with the port that it got, once it listens

    async def listen(self) -> None:
        """Anew where the server's certificate is another; gateways connect again. Raises `FleetError`.

        With dynamic credentials grpcio crashes where handshakes overlap while the certificate is replaced.
        """
        if self._server is not None and self._shown == self._authority.server_sha256:
            return
        await self.stop()
        server = grpc.aio.server(options=_OPTIONS, maximum_concurrent_rpcs=STREAMS_MAX)
        watch: Any = grpc.unary_stream_rpc_method_handler(
            self._watch,
            response_serializer=WatchResponse.SerializeToString,
        )
        service = DESCRIPTOR.services_by_name["NewsService"].full_name
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, {"Watch": watch}),))
        try:
            port = server.add_secure_port(str(self.address), self._credentials())
        except RuntimeError as error:
            raise FleetError(f"stream: cannot listen on {self.address}: is the port taken?") from error
        await server.start()
        self._server, self._shown = server, self._authority.server_sha256
        self.address = Address(self.address.host, port)

    async def stop(self) -> None:
        """With all streams."""
        server, self._server = self._server, None
        if server is not None:
            await server.stop(0)

    async def sweep(self) -> ListenerLoad:
        """Apply the listener policy, and return how full the listener is."""
        await self._connections.sweep(self.address.port)
        return self._connections.load()

    def drop_former_members(self) -> None:
        """As `HttpsServer.drop_former_members`."""
        for stream, peer in self._streams.items():
            if not self._member_behind(peer):
                stream.cancel()

    def _credentials(self) -> grpc.ServerCredentials:
        server = self._authority.server
        own = (Path(server.key_file).read_bytes(), Path(server.file).read_bytes())
        return grpc.ssl_server_credentials(
            [own], self._authority.certificate.encode(), require_client_auth=True
        )

    async def _watch(self, request: bytes, context: grpc.aio.ServicerContext[Any, Any]) -> None:
        try:
            WatchRequest.FromString(request)
        except DecodeError:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "expected WatchRequest in protobuf")
        (certificate,) = context.auth_context()["x509_pem_cert"]
        peer = Peer(context.peer(), ssl.PEM_cert_to_DER_cert(certificate.decode()))
        if self._member_behind(peer):
            self._connections.mark_valid(peer.address)
            own = [
                stream
                for stream, other in self._streams.items()
                if other.certificate == peer.certificate and not stream.done()
            ]
            if len(own) >= OF_ONE_GATEWAY_MAX:
                own[0].cancel()
            stream = asyncio.get_running_loop().create_future()
            self._streams[stream] = peer
            try:
                await self._tell(context, stream)
            finally:
                del self._streams[stream]
        if not self._member_behind(peer):
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, "this gateway is no member of the fleet")

    async def _tell(self, context: grpc.aio.ServicerContext[Any, Any], stream: asyncio.Future[None]) -> None:
        """Only the wait for news is cut short: after a cancelled write grpcio cannot end the call."""
        told = "nothing yet"
        while not stream.done():
            news = asyncio.create_task(
                self._news.await_news(Question(action=ACTION, arguments={"seen": told}))
            )
            try:
                await asyncio.wait((news, stream), return_when=asyncio.FIRST_COMPLETED)
            finally:
                news.cancel()
            if not stream.done() and news.result() != told:
                told = news.result()
                await context.write(WatchResponse(mark=told))
