"""A server and its clients connected in memory, with a clock that tests advance manually."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Generator
from functools import cache
from pathlib import Path
from typing import Any, Final

from cryptography.hazmat.primitives import hashes

from drivers.opcua.security.certificates import Identity
from drivers.opcua.security.security_policies import NONE_URI
from drivers.opcua.server import FOLDER, OpcUaServer
from drivers.opcua.wire.security import SecurityMode
from gateway.aio.server.listener import Peer
from gateway.aio.tasks.threads import Worker
from gateway.core.errors import GatewayError
from tests.drivers.opcua.running_server import SERVER_URI, make_server
from tests.drivers.opcua.scripted_client import WALL_NS, ScriptedClient, certificate_of, der, key_of

SECOND: Final = 1_000_000_000


@cache
def server_identity() -> Identity:
    """Return the server's identity, which is cached for all tests."""
    certificate = certificate_of("server", uri=SERVER_URI)
    thumbprint = certificate.fingerprint(hashes.SHA1())
    return Identity(der(certificate), key_of("server"), thumbprint, WALL_NS + 7000 * 86_400 * SECOND)


class Clock:
    """A clock that is advanced manually."""

    def __init__(self) -> None:
        self.now_ns = 0

    def monotonic_ns(self) -> int:
        return self.now_ns

    def wall_ns(self) -> int:
        return WALL_NS + self.now_ns

    def is_synchronised(self) -> bool:
        return True


class Closing:
    """An awaitable that is not a coroutine, so a test need not await it."""

    def __init__(self, connection: FakeConnection) -> None:
        self._connection = connection

    def __await__(self) -> Generator[None, None, None]:
        self._connection.drop("closed")
        yield


class FakeConnection:
    """A stand-in for a client's network connection."""

    def __init__(self, host: str) -> None:
        self.peer = Peer(host, 50_000)
        self.dropped = ""

    def wake(self) -> None:
        """Do nothing: tests poll for responses."""

    def drop(self, reason: str) -> None:
        self.dropped = self.dropped or reason

    def close(self) -> Closing:
        return Closing(self)


class AttachedServer:
    """A server without a listener. Attach clients with `connect`."""

    def __init__(
        self,
        folder: Path,
        *services: Any,
        make: Callable[..., OpcUaServer] = make_server,
        clock: Any = None,
        **more: Any,
    ) -> None:
        """Create the server by calling `make(folder, *services, launch=…, clock=…)`."""
        self.clock = clock or Clock()
        self.tasks: list[Awaitable[None]] = []
        more = {"modes": tuple(SecurityMode)} | more
        self.server: OpcUaServer = make(
            folder, *services, launch=lambda _, work: self.tasks.append(work), clock=self.clock, **more
        )
        self.server.open(server_identity())
        self.trusted = folder / FOLDER / "mes" / "trusted"

    def connect(
        self,
        policy_uri: str = NONE_URI,
        mode: SecurityMode = SecurityMode.NONE,
        *,
        host: str = "10.0.0.5",
        **more: Any,
    ) -> AttachedClient:
        """Return a new client with an open secure channel."""
        certificate = certificate_of("server", uri=SERVER_URI)
        client = ScriptedClient(policy_uri=policy_uri, mode=mode, server=certificate, **more)
        attached = AttachedClient(self, client, host)
        attached.exchange(client.hello(), client.open())
        return attached

    def finish(self) -> None:
        """Run all launched tasks to completion."""

        async def all_of_them() -> None:
            tasks, self.tasks = self.tasks, []
            self.server._thread = Worker("logins")
            await asyncio.gather(*tasks)
            self.server._thread.close()

        asyncio.run(all_of_them())

    def pass_time(self, seconds: float) -> None:
        """Advance the clock, firing the server's timers as they become due."""
        end_ns = self.clock.now_ns + int(seconds * SECOND)
        while (due_ns := self.server.next_timer_ns()) is not None and due_ns <= end_ns:
            self.clock.now_ns = max(self.clock.now_ns + 1, due_ns)
            self.server.on_timer(self.clock.now_ns)
        self.clock.now_ns = end_ns


class AttachedClient:
    """One client and its connection."""

    def __init__(self, server: AttachedServer, client: ScriptedClient, host: str) -> None:
        self.client: Final = client
        self.connection: Final = FakeConnection(host)
        self.link: Final = server.server.accept(self.connection)  # type: ignore[arg-type] # all that it needs
        self._server: Final = server

    def exchange(self, *messages: bytes) -> list[Any]:
        """Send messages and return the server's immediate responses."""
        now_ns = self._server.clock.now_ns
        for message in messages:
            events = self.link.session.receive(message, now_ns)
            if events:
                self.link.link_events(events)
        return self.receive_messages()

    def receive_messages(self) -> list[Any]:
        """Return the server's messages since the last call."""
        now_ns = self._server.clock.now_ns
        return self.client.receive(b"".join(self.link.session.to_send(now_ns)), now_ns)

    def send_request(self, request: Any) -> Any:
        """Send a request and return its response, or the status code if the service failed."""
        responses = self.exchange(self.client.encode_request(request))
        if not responses and self._server.tasks:
            self._server.finish()
            responses = self.receive_messages()
        if not responses:
            raise GatewayError(f"no response: {self.client.errors} {self.connection.dropped}")
        (response,) = responses
        return response.response_header.service_result or response

    def log_in(self, token: Any = None, **changes: Any) -> Any:
        """Create and activate a session, and return the ActivateSession response."""
        created = self.send_request(self.client.create_session(**changes))
        if isinstance(created, int):
            return created
        self.client.on_session_created(created)
        return self.send_request(self.client.activate_session(token))

    def leave(self) -> None:
        """Drop the connection."""
        self.link.link_down("cut")
