"""A complete gateway running as an outstation in virtual time, and masters that connect to it.

The southbound side is a Modbus plant that counts its reads. The runtime, journal and gatekeeper are real.
Masters connect over an in-memory link that can delay, stall and drop the connection.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import msgspec

from drivers.dnp3.serving.server import Dnp3Server
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.channel import Channel
from drivers.dnp3.wire.controls import statuses
from drivers.dnp3.wire.events import Event, Failed, Received, ResponseComplete
from drivers.dnp3.wire.layouts import EVENTS_OF
from drivers.dnp3.wire.master import MasterSession, MasterSettings, Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Status
from tests.aio.memory import Wire
from tests.drivers.iec104.controlled import ControlledSite
from tests.support.running import server_of
from tests.support.virtual_time import now_ns

OUTSTATION: Final = 10
LINK: Final = "driver: dnp3, role: outstation, listen: 127.0.0.1"
EXPOSED: Final = """\
expose:
  - link: scada
    points:
      d1/count: {at: "ctr:0"}
      d1/double: {at: "ai:0", event_class: 0}
      d1/flag: {at: "bo:1", write: true}
      d1/relay: {at: "ao:2", write: true, select: true}
      d1/level: {at: "ao:3", write: true}
      d1/energy: {at: "ctr:7", event_class: 2}
"""
_EVENTS: Final = frozenset(EVENTS_OF.values())


class OutstationSite(ControlledSite):
    """A site with the outstation link `scada`."""

    def __init__(
        self, folder: Path, *, outstation: str = "", exposed: str = EXPOSED, scan: str = "1s", **more: Any
    ) -> None:
        super().__init__(folder, link=LINK, server=outstation, exposed=exposed, scan=scan, **more)

    @property
    def outstation(self) -> Dnp3Server:
        """The running outstation server."""
        server = server_of(self.gateway, "scada")
        assert isinstance(server, Dnp3Server)
        return server


class Value(msgspec.Struct):
    """One value as received by a master."""

    group: int
    index: int
    fields: tuple[Any, ...]
    time_ms: int | None = None

    @property
    def is_event(self) -> bool:
        return self.group in _EVENTS


class ControlCentre:
    """A simulated master. `received_values` lists all received values in order."""

    def __init__(
        self,
        site: OutstationSite,
        host: str = "10.0.0.5",
        *,
        local: int = 1,
        remote: int = OUTSTATION,
        session: MasterSession | None = None,
        **settings: Any,
    ) -> None:
        self.site = site
        self.host = host
        self.local = local
        self.session = session or MasterSession(MasterSettings(**settings))
        self.channel = Channel()
        self.channel.join(self.session, local=local, remote=remote, now_ns=0)
        self.received_values: list[Value] = []
        self.events: list[Event] = []
        self.octets = b""  # all received octets
        self.delay_s: Callable[[], float] = lambda: 0.001
        self.wire: Wire | None = None
        self.is_held = False  # if True, no data passes in either direction
        self._port = 40_000
        self._arrives_s = 0.0

    def connect(self) -> bool:
        """Open a connection. Return False if the gateway refuses it."""
        self._port += 1
        listener = self.site.outstation.listener
        assert listener is not None
        connection = listener._admit((self.host, self._port))
        pump = None if connection is None else listener._attach_owner(connection, _NoTls())  # type: ignore[arg-type]  # only used for TLS info
        if pump is None:
            return False
        self.is_held = False
        self.wire = Wire(pump, self._on_data)
        self.channel.on_connect(now_ns())
        pump.connection_made(self.wire)
        self.flush()
        return True

    async def start(self) -> None:
        """Connect and run the usual master startup sequence."""
        assert self.connect()
        await self.request(requests.disable_unsolicited())
        await self.request(requests.clear_restart())
        await self.request(requests.integrity())
        await self.request(requests.enable_unsolicited())

    async def start_without_confirming(self) -> None:
        """Connect and enable unsolicited responses, for tests that leave events unconfirmed."""
        assert self.connect()
        await self.rest(1)
        await self.request(requests.enable_unsolicited())

    def cut(self) -> None:
        """Reset the connection."""
        wire, self.wire = self.wire, None
        self._handle_events(self.channel.lost(now_ns()))
        if wire is not None and wire.is_open:
            wire.reset()

    @property
    def is_cut(self) -> bool:
        """Whether the gateway closed the connection."""
        return self.wire is None or not self.wire.is_open

    async def request(self, request: Request) -> ResponseComplete:
        """Send a request and wait for the response."""
        token = object()
        self.session.submit(request, token=token)
        self.flush()

        def outcomes() -> list[ResponseComplete | Failed]:
            return [
                event
                for event in self.events
                if isinstance(event, ResponseComplete | Failed) and event.token is token
            ]

        await self.until(outcomes)
        (response,) = outcomes()
        assert isinstance(response, ResponseComplete), response
        return response

    async def operate(self, *controls: Objects, select: bool = False) -> list[Status] | None:
        """Operate controls and return the status of each point."""
        if not select:
            return statuses(controls, (await self.request(requests.direct_operate(*controls))).objects)
        token = object()
        self.session.submit(requests.select(*controls), token=token)
        self.flush()
        await self.until(
            lambda: any(isinstance(e, ResponseComplete) and e.token is token for e in self.events)
        )
        response = next(e for e in self.events if isinstance(e, ResponseComplete) and e.token is token)
        select_statuses = statuses(controls, response.objects)
        if select_statuses is None or any(select_statuses):
            return select_statuses
        return statuses(controls, (await self.request(requests.operate(*controls, selection=token))).objects)

    async def until(self, is_so: Callable[[], object], *, within_s: float = 60.0) -> None:
        """Wait until `is_so` returns true, servicing the session's timers meanwhile."""
        give_up_ns = now_ns() + int(within_s * 1e9)
        while not is_so():
            assert now_ns() < give_up_ns, f"not within {within_s:g} s"
            await self.rest(0.02)

    async def rest(self, for_s: float) -> None:
        """Advance time by `for_s` seconds, servicing the session's timers."""
        until_ns = now_ns() + int(for_s * 1e9)
        while (left_ns := until_ns - now_ns()) > 0:
            deadline_ns = self.channel.deadline_ns()
            due_ns = left_ns if deadline_ns is None else max(1_000_000, deadline_ns - now_ns())
            await asyncio.sleep(min(due_ns, left_ns) / 1e9)
            if deadline_ns is not None and deadline_ns <= now_ns():
                self._handle_events(self.channel.on_deadline(now_ns()))
            self.flush()

    def send_raw(self, data: bytes) -> None:
        """Send raw octets to the gateway."""
        if self.wire is not None and not self.is_held:
            self.wire.feed(data)

    def flush(self) -> None:
        """Send the session's pending frames immediately."""
        if self.wire is not None and self.wire.is_open:
            data = b"".join(self.channel.to_send(now_ns()))
            if data:
                self.send_raw(data)

    def events_of(self, group: int, index: int) -> list[Any]:
        """Return the values received for one point in order, or the flags where these hold the state."""
        values = [value for value in self.received_values if (value.group, value.index) == (group, index)]
        return [item.fields[1] if len(item.fields) > 1 and item.fields[1] != item.time_ms else item.fields[0]
                for item in values]  # fmt: skip

    def _on_data(self, wire: Wire, data: bytes) -> None:
        """Schedule delivery of `data` after the delay, preserving order."""
        now_s = now_ns() / 1e9
        self._arrives_s = max(self._arrives_s + 1e-5, now_s + self.delay_s())  # never two at the same time
        asyncio.get_running_loop().call_later(self._arrives_s - now_s, self._arrive, wire, data)

    def _arrive(self, wire: Wire, data: bytes) -> None:
        if wire is not self.wire or self.is_held:
            return
        self.octets += data
        self._handle_events(self.channel.receive(data, now_ns()))
        self.flush()

    def _handle_events(self, events: list[Any]) -> None:
        for _session, event in events:
            self.events.append(event)
            if isinstance(event, Received):
                for header in event.objects:
                    times = header.times_ms() or (None,) * len(header.indexes)
                    rows = zip(header.indexes, zip(*header.columns, strict=True), times, strict=True)
                    self.received_values += [
                        Value(header.group, index, fields, time_ms) for index, fields, time_ms in rows
                    ]


class _NoTls:
    def get_extra_info(self, _name: str) -> None:
        return None
