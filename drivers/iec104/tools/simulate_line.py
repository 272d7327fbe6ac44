"""A simulated serial device server, with IEC 60870-5-101 stations behind it.

Their application layer is the simulated IEC 104 server, which listens on a private port.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from drivers.iec104.link import Iec104Link
from drivers.iec104.serving.server import Iec104Server
from drivers.iec104.tools.line_stations import LineStations
from drivers.iec104.wire.events import Event, Received
from drivers.iec104.wire.session import Role, Session, State
from gateway.aio.endpoint import Endpoint
from gateway.aio.server.listener import Connection, Limits
from gateway.aio.transport.tcp import TcpOpener
from gateway.config.values import HostPort
from gateway.core.clock import Clock
from gateway.core.errors import RemoteProtocolError
from gateway.kit.simulate.stations import listener_factory
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

PRIVATE_ADDRESS: Final = HostPort("127.0.0.1", 0)


class SimulatedLine:
    """The `Server` of one line, and the `Owner` of its connection to the application layer."""

    def __init__(
        self,
        application: Iec104Server,
        link: Iec104Link,
        link_addresses: Mapping[int, int],
        *,
        listen: HostPort,
        clock: Clock,
    ) -> None:
        """`link_addresses` is keyed by common address."""
        self.name: Final = application.name
        self.feeds: Final = application.feeds
        self.session: Final = Session(Role.CONTROLLING, application.settings, application.codec)
        self.line: Final = LineStations(
            link_addresses.values(), address_size=link.link_address_size, is_balanced=link.balanced
        )
        self.client: _Client | None = None
        self._application: Final = application
        self._link_addresses: Final = link_addresses
        self._clock: Final = clock
        self._listener: Final = listener_factory(self.name, listen, clock, Limits())(self._accept)
        self._endpoint: Endpoint | None = None

    @property
    def requests(self) -> int:
        """The number of ASDUs that the stations have received."""
        return self._application.requests

    @property
    def is_up(self) -> bool:
        """Whether the gateway can connect."""
        return self._listener.bound is not None and self.session.state is State.STARTED

    @property
    def address(self) -> str:
        """The address of the device server."""
        return self._listener.address

    def bind(self, look: SnapshotGetter) -> None:
        """Supply the current values."""
        self._application.bind(look)

    async def run(self) -> None:
        """Serve until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._application.run())
            while not self._application.is_up:  # noqa: ASYNC110 - the listener has no event to wait for
                await asyncio.sleep(0.01)
            port = int(self._application.address.rpartition(":")[2])
            self._endpoint = Endpoint(self.name, TcpOpener(PRIVATE_ADDRESS.host, port), clock=self._clock)
            group.create_task(self._endpoint.keep_connected(self))
            await self._listener.serve()

    def forward(self, octets: bytes) -> None:
        """Pass an ASDU from the line to the application layer. A station ignores a malformed one."""
        if self._endpoint is not None and self.session.state is State.STARTED and self.session.capacity():
            try:
                self.session.send(self.session.codec.decode(octets), token=None)
            except RemoteProtocolError as error:
                self._application.not_understood.record(str(error), octets)
            self._endpoint.wake()

    def link_up(self) -> None:
        """Start data transfer with the application layer."""
        self.session.on_connect(self._clock.monotonic_ns())
        self.session.start()

    def link_events(self, events: list[Event]) -> None:
        """Queue the application layer's ASDUs at their stations."""
        for event in events:
            if isinstance(event, Received) and event.asdu.common_address in self._link_addresses:
                station = self.line.stations[self._link_addresses[event.asdu.common_address]]
                station.class_1.append(self.session.codec.encode(event.asdu))
        if self.client is not None:
            self.client.connection.wake()

    def link_down(self, reason: str) -> None:
        """Do nothing: the endpoint reconnects."""

    def _accept(self, connection: Connection) -> _Client:
        if self.client is not None:
            self.client.connection.drop("another client has connected")
        self.client = _Client(self, connection)
        return self.client


class _Client:
    """The `Owner` of the newest connection, which alone has the serial port."""

    def __init__(self, server: SimulatedLine, connection: Connection) -> None:
        self.session: Final = server.line
        self.connection: Final = connection
        self._server: Final = server

    def link_up(self) -> None:
        """Do nothing: the stations do not notice."""

    def link_events(self, events: list[bytes]) -> None:
        for octets in events:
            self._server.forward(octets)

    def link_down(self, reason: str) -> None:  # noqa: ARG002
        if self._server.client is self:
            self._server.client = None
