"""The server on a real port, with one service and without a gateway around it: for strangers that connect."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import asynccontextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from drivers.opcua import structures
from drivers.opcua.certificates import FOLDER
from drivers.opcua.diagnostics import Diagnostics
from drivers.opcua.endpoints import EndpointSettings
from drivers.opcua.security_policies import POLICIES
from drivers.opcua.server import OpcUaServer
from drivers.opcua.services import Session
from drivers.opcua.subscriptions.limits import Limits as SubscriptionLimits
from drivers.opcua.subscriptions.subscriptions import Subscriptions
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.aio.clock import SystemClock
from gateway.aio.listener import Limits, Listener
from gateway.api.users.store import FILE as USERS_FILE
from gateway.api.users.store import Role, UserStore
from tests.aio.memory import until
from tests.drivers.opcua.scripted_client import certificate_of, der

SERVER_URI: Final = "urn:test:gateway"
VALUE: Final = 21.5
CONNECTIONS_MAX: Final = 20
USER: Final = ("operator", "öffne dich")


class Reading:
    """Every node has the same value."""

    def __init__(self) -> None:
        self.services = {structures.ReadRequest: self.read}
        self.sessions: list[Session] = []  # those that read something
        self.closed: list[tuple[Session, bool]] = []

    def read(self, session: Session, request: structures.ReadRequest, now_ns: int) -> structures.ReadResponse:
        if session not in self.sessions:
            self.sessions.append(session)
        value = DataValue(Variant(BuiltInType.DOUBLE, VALUE), 0, now_ns, now_ns)
        return structures.ReadResponse(results=[value] * len(request.nodes_to_read))

    def session_closed(self, session: Session, *, delete_subscriptions: bool) -> None:
        self.closed.append((session, delete_subscriptions))

    def next_timer_ns(self) -> int | None:
        return None

    def tick(self, monotonic_ns: int) -> None:
        """Never due."""


@cache
def users_file() -> bytes:
    """One with a password and one with a certificate; made once, as it takes long on purpose."""
    with TemporaryDirectory() as folder:
        users = UserStore(Path(folder))
        users.add(USER[0], Role.OPERATOR, USER[1])
        users.add("engineer", Role.ENGINEER)
        users.add_certificate("engineer", der(certificate_of("user")))
        return users.path.read_bytes()


def make_server(
    folder: Path,
    *services: Any,
    modes: Sequence[SecurityMode],
    launch: Any,
    anonymous: Role | None = Role.VIEWER,
    **more: Any,
) -> OpcUaServer:
    """On any free port of loopback. `client` and `user` of `scripted_client` are trusted."""
    trusted = folder / FOLDER / "mes" / "trusted"
    trusted.mkdir(parents=True, exist_ok=True)
    (trusted / "client.der").write_bytes(der(certificate_of("client")))
    clock = more.pop("clock", None) or SystemClock()
    (folder / USERS_FILE).write_bytes(users_file())
    server = OpcUaServer(
        name="mes",
        offer=EndpointSettings(
            SERVER_URI, "urn:product", "Gateway", modes, list(POLICIES), anonymous, True, True
        ),
        certificates=None,
        hosts=["localhost", "127.0.0.1"],
        point_services=Nodes(*services),  # type: ignore[arg-type] # all that it needs
        launch=launch,
        clock=clock,
        listener=lambda accept: Listener(
            "mes", "127.0.0.1", 0, accept=accept, clock=clock, limits=Limits(connections_max=CONNECTIONS_MAX)
        ),
        **more,
    )
    server.store_in(folder)
    return server


class Nodes:
    """What the server needs of `PointServices`."""

    points = 1

    def __init__(self, *sets: Any) -> None:
        self.sets = sets
        self.diagnostics = Diagnostics(lambda: Subscriptions(SubscriptionLimits()), SystemClock())

    def bind(self, look: Any) -> None:
        """Its values need no image."""

    def adapt(self, parts: Any) -> None:
        """Never reloaded."""

    def tell_refusals(self, refused: Any) -> None:
        """It writes nothing."""

    def tell_timers(self, look: Any) -> None:
        """Nothing of it is due by itself."""

    def close(self) -> None:
        """Nothing waits."""

    def warn(self, text: str) -> None:
        """Nobody is told."""

    def subscribers(self) -> set[object]:
        return set()

    def levels(self) -> tuple[()]:
        return ()


@asynccontextmanager
async def running(
    folder: Path, *services: Any, modes: Sequence[SecurityMode] = tuple(SecurityMode), **more: Any
) -> AsyncIterator[OpcUaServer]:
    """Until the block ends."""
    async with asyncio.TaskGroup() as tasks:

        def launch(_name: str, work: Coroutine[Any, Any, None]) -> None:
            tasks.create_task(work)

        server = make_server(folder, *services, modes=modes, launch=launch, **more)
        task = tasks.create_task(server.run())
        await until(lambda: server.listener.bound is not None or task.done())
        yield server
        task.cancel()


def url_of(server: OpcUaServer) -> str:
    """Where it listens."""
    return f"opc.tcp://{server.listener.address}/"
