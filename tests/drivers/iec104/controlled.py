"""The full gateway as a controlled station in virtual time, and controlling stations that connect to it.

The data source is a Modbus plant that counts its reads. The real runtime, journal and gatekeeper are
connected to the control centre by an in-memory link that can be delayed, stalled and cut.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from drivers.iec104.serving.server import Iec104Server
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import command, counter_interrogation
from drivers.iec104.wire.events import Event, Lost, Received
from drivers.iec104.wire.session import Role, Session, State
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.errors import RemoteProtocolError
from gateway.runtime.runtime import Gateway
from tests.aio.memory import Wire, until
from tests.runtime.virtual_site import VirtualSite
from tests.support.running import server_of
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import now_ns

STATION: Final = 47
TAGS: Final = """\
      flag: {at: "co:20", scan: slow, write: {}}
      relay: {at: "hr:21", type: uint16, scan: slow, write: {max: 2}}
      level: {at: "hr:22", type: int16, scale: 0.1, scan: slow, write: {min: -100, max: 100}}
      energy: {at: "hr:24", type: uint32, scan: slow}
"""
EXPOSED: Final = """\
expose:
  - link: scada
    common_address: 47
    points:
      d1/count: {at: 100, type: bitstring}
      d1/double: {at: 101, type: bitstring, send: request}
      d1/flag: {at: 1, type: single, group: 1, write: true, command_at: 5001}
      d1/relay: {at: 2, type: double, group: 2, write: true, select: true}
      d1/level: {at: 3, type: float, group: 2, write: true}
      d1/energy: {at: 200, type: counter, group: 3}
"""


class ControlledSite(VirtualSite):
    """A site with the server link `scada`; `server` and `exposed` are its YAML configuration."""

    def __init__(
        self,
        folder: Path,
        *,
        link: str = "",
        server: str = "",
        exposed: str = EXPOSED,
        scan: str = "1s",
        unsynchronised: str = "mark",
    ) -> None:
        """Create the site. `link` replaces the server link, for other protocols."""
        super().__init__(folder, units=1, scan=scan, unsynchronised=unsynchronised)
        path = self.config / "gateway.yaml"
        text = path.read_text().replace("\nscan:", f"\n  scada: {{{link or SERVER}{server}}}\nscan:", 1)
        text = text.replace("devices:\n", f"{TAGS}devices:\n", 1)
        path.write_text(text + exposed)

    @property
    def server(self) -> Iec104Server:
        """The running server."""
        running = server_of(self.gateway, "scada")
        assert isinstance(running, Iec104Server)
        return running

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[Gateway]:
        """Run the gateway, and wait until its server listens."""
        async with self.running() as gateway:
            async with asyncio.timeout(scaled_timeout(10)):  # expires if the server task has failed
                await until(lambda: getattr(server_of(gateway, "scada"), "is_up", False))
            yield gateway


SERVER: Final = "driver: iec104, role: server, listen: 127.0.0.1"


class Master:
    """A controlling station that records received ASDUs in `inbox`, in order."""

    def __init__(
        self, site: ControlledSite, host: str = "10.0.0.5", *, settings: Settings | None = None
    ) -> None:
        self.site = site
        self.host = host
        self.session = Session(Role.CONTROLLING, settings or Settings())
        self.inbox: list[Asdu] = []
        self.events: list[Event] = []
        self.octets = b""  # all bytes received
        self.delay_s: Callable[[], float] = lambda: 0.001
        self.wire: Wire | None = None
        self.is_held = False  # if set, traffic is dropped in both directions
        self.acknowledged = 0  # number of ASDUs in `inbox` whose acknowledgement reached the gateway
        self._arrives_s = 0.0
        self._first = 0

    def connect(self) -> bool:
        """Open a connection; return False if the gateway rejects it."""
        listener = self.site.server.listener
        connection = listener._admit((self.host, 40_000))
        pump = None if connection is None else listener._attach_owner(connection, _NoTls())  # type: ignore[arg-type]  # only its TLS state is read
        if pump is None:
            return False
        self.is_held = False
        self._first = len(self.inbox)
        self.wire = Wire(pump, self._on_data)
        self.session.on_connect(now_ns())
        pump.connection_made(self.wire)
        return True

    async def start(self) -> None:
        """Connect, send STARTDT and wait for its confirmation."""
        assert self.connect()
        self.session.start()
        self.flush()
        await self.until(lambda: self.session.state is State.STARTED)

    async def reconnect(self) -> None:
        """Reconnect and start if the connection was closed."""
        if self.is_cut:
            self.events += self.session.lost(now_ns())
            await self.start()

    async def until(self, is_so: Callable[[], object], *, within_s: float = 60.0) -> None:
        """Wait for a condition while running the session's timers."""
        give_up_ns = now_ns() + int(within_s * 1e9)
        while not is_so():
            assert now_ns() < give_up_ns, f"not within {within_s:g} s"
            await self.rest(0.05)

    async def rest(self, for_s: float) -> None:
        """Let time pass."""
        until_ns = now_ns() + int(for_s * 1e9)
        while now_ns() < until_ns:
            await asyncio.sleep(min(0.05, for_s))
            deadline_ns = self.session.deadline_ns()
            if deadline_ns is not None and deadline_ns <= now_ns():
                self.events += self.session.on_deadline(now_ns())
            self.flush()

    def cut(self) -> None:
        """Break the connection."""
        wire, self.wire = self.wire, None
        self.events += self.session.lost(now_ns())
        if wire is not None and wire.is_open:
            wire.reset()

    def send(self, asdu: Asdu) -> None:
        """Send a request or command."""
        self.session.send(asdu, token=asdu)
        self.flush()

    def request(self, type_id: int, *columns: Any, address: int = 0, **more: Any) -> None:
        """Send an ASDU with one object, by default an activation for the test station."""
        cause, station = more.pop("cause", Cause.ACTIVATION), more.pop("station", STATION)
        self.send(Asdu(type_id, cause, station, (address,), tuple((element,) for element in columns), **more))

    def interrogate(self, qualifier: int = 20, **more: Any) -> None:
        """Send C_IC_NA_1."""
        self.request(TypeId.C_IC_NA_1, qualifier, **more)

    def interrogate_counters(self, **more: Any) -> None:
        """Send C_CI_NA_1."""
        self.request(TypeId.C_CI_NA_1, counter_interrogation(**more))

    def switch(
        self, address: int, state: int, *, select: bool = False, double: bool = False, **more: Any
    ) -> None:
        """Send C_SC_NA_1 or C_DC_NA_1."""
        type_id = TypeId.C_DC_NA_1 if double else TypeId.C_SC_NA_1
        self.request(type_id, command(state, select=select), address=address, **more)

    async def wait_for_responses(self, type_id: int, *causes: int) -> list[Asdu]:
        """Wait for an ASDU of this type with each cause; remove them from `inbox` and return them."""
        responses: list[Asdu] = []
        for cause in causes:

            def is_it(asdu: Asdu, cause: int = cause) -> bool:
                return asdu.type_id == type_id and asdu.cause == cause

            await self.until(lambda: any(map(is_it, self.inbox)))
            responses.append(self.inbox.pop(next(n for n, asdu in enumerate(self.inbox) if is_it(asdu))))
        return responses

    def flush(self) -> None:
        """Send the session's pending frames immediately."""
        if self.wire is None:
            return
        data = b"".join(self.session.to_send(now_ns()))
        if data and not self.is_held:
            received_count = self._first + self.session._incoming.acknowledgement_sent
            asyncio.get_running_loop().call_soon(self._deliver, self.wire, data, received_count)

    def _deliver(self, wire: Wire, data: bytes, received_count: int) -> None:
        if wire.is_open:
            wire._arrive(data)
            self.acknowledged = received_count

    def _on_data(self, wire: Wire, data: bytes) -> None:
        """Deliver data in order, after a delay."""
        now_s = now_ns() / 1e9
        # distinct arrival times preserve the order
        self._arrives_s = max(self._arrives_s + 1e-5, now_s + self.delay_s())
        asyncio.get_running_loop().call_later(self._arrives_s - now_s, self._arrive, wire, data)

    def _arrive(self, wire: Wire, data: bytes) -> None:
        if wire is not self.wire or self.is_held:
            return
        self.octets += data
        try:
            events = self.session.receive(data, now_ns())
        except RemoteProtocolError:
            events = self.session.lost(now_ns())
            raise
        for event in events:
            if isinstance(event, Received):
                self.inbox.append(event.asdu)
            else:
                self.events.append(event)
        self.flush()

    @property
    def is_cut(self) -> bool:
        """Whether the gateway ended the connection."""
        return self.wire is None or not self.wire.is_open

    def lost(self) -> list[Lost]:
        """Return the events that report unsent or unconfirmed ASDUs."""
        return [event for event in self.events if isinstance(event, Lost)]


class _NoTls:
    def get_extra_info(self, _name: str) -> None:
        return None
