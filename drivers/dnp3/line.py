"""One connection, or one serial port, of the outstation, and the masters that talk over it."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final, Protocol

from drivers.dnp3.peer import Master
from drivers.dnp3.wire.channel import Channel, ChannelSettings, StationEvent
from drivers.dnp3.wire.events import Unreachable
from drivers.dnp3.wire.outstation import OutstationSession
from gateway.core.admission import Phase
from gateway.core.clock import Clock
from gateway.core.frames import FrameLog

_log = logging.getLogger("gateway.dnp3")

_RIVALS_NS: Final = 10_000_000_000  # a connection that was heard so recently was alive when another came
_SAID_NS: Final = 60_000_000_000  # two masters may take turns several times a second: said once in so long


class Wire(Protocol):
    """A connection or an endpoint."""

    def wake(self) -> None:
        """The session has something to send."""
        ...

    def drop(self, reason: str) -> None:
        """Close it at once."""
        ...


class Outstation(Protocol):
    """The part of `Dnp3Server` that its lines share."""

    @property
    def channel(self) -> ChannelSettings: ...

    @property
    def clock(self) -> Clock: ...

    @property
    def frames(self) -> FrameLog: ...

    @property
    def is_stream(self) -> bool: ...

    @property
    def exceptions(self) -> Counter[str]: ...

    @property
    def masters(self) -> Mapping[tuple[int, int], Master]: ...


class Line:
    """An `Owner` for the pump. With `host`: a connection that came in, whose frames say who it is."""

    def __init__(
        self,
        server: Outstation,
        wire: Wire,
        *,
        who: str,
        masters: Iterable[Master] = (),
        perhaps: Iterable[Master] = (),
        host: str = "",
    ) -> None:
        """`masters`: those who certainly talk here; `perhaps`: those of whom one may. `who`: for people."""
        self.name: Final = who
        self._server: Final = server
        self._wire: Final = wire
        self._host: Final = host
        self._masters: Final = {one.session: one for one in masters}
        self._perhaps: Final = tuple(perhaps)
        self.session: Final = Channel(server.channel, self._greet if host else None, frames=server.frames)
        now_ns = server.clock.monotonic_ns()
        for one in self._masters.values():
            self.session.join(one.session, local=one.local, remote=one.remote, now_ns=now_ns)

    def wake(self) -> None:
        """One of its masters is to be told something."""
        self._wire.wake()

    # Owner

    def link_up(self) -> None:
        """Events may go to whoever is known to be here."""
        self.session.connected(self._server.clock.monotonic_ns())
        for one in self._masters.values():
            one.online(self)
        for one in self._perhaps:
            self.session.call(local=one.local, remote=one.remote)

    def link_events(self, events: list[StationEvent]) -> None:
        """What the masters did."""
        for told in events:
            assert isinstance(told.session, OutstationSession)  # nobody else joins
            if isinstance(told.event, Unreachable):
                self._server.exceptions["no answer of the link layer"] += 1
                if self._server.is_stream:
                    self._wire.drop(told.event.reason)
            else:
                self._masters[told.session].take(told.event)

    def link_is_valid(self) -> bool:
        """Return whether a frame of a configured master has arrived."""
        return bool(self.session.addressed)

    def link_phase(self) -> Phase:
        """Return whether a request is in progress."""
        if self.session.addressed and any(one.operator.under_way for one in self._masters.values()):
            return Phase.ANSWERING
        return Phase.RECEIVING if self.session.is_receiving else Phase.IDLE

    def link_closing(self) -> None:
        """There is no farewell."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - counted where the connection is kept
        """The masters' events wait for their next connection."""
        for one in self._masters.values():
            if one.line is self:
                one.offline()

    # Who it is

    def _greet(self, local: int, remote: int) -> OutstationSession | None:
        """The session of a master whose first frame came; it takes the place of its older connection."""
        server = self._server
        master = server.masters.get((local, remote))
        if master is None or not master.holds(self._host):
            server.exceptions["unknown address"] += 1
            return None
        if master.line is not None:
            master.line.give_way(master, self.name)
        self._masters[master.session] = master
        master.online(self)
        return master.session

    def give_way(self, master: Master, successor: str) -> None:
        """Its master connected anew: this one is half open, or another with the same address."""
        now_ns = self._server.clock.monotonic_ns()
        is_alive = now_ns - self.session.heard_ns < _RIVALS_NS
        is_rival = is_alive and successor.rpartition(":")[0] != self.name.rpartition(":")[0]
        if is_rival:
            self._server.exceptions["two masters with one address"] += 1
        if now_ns >= master.quiet_ns:
            master.quiet_ns = now_ns + _SAID_NS
            facts = {"master": master.name, "address": master.remote, "before": self.name, "now": successor}
            if is_rival:
                _log.warning("a second master with this address takes the place of the first", extra=facts)
            else:
                _log.info("a master connects anew, its older connection is closed", extra=facts)
        self.link_events(self.session.leave(master.session, now_ns))
        master.offline()
        del self._masters[master.session]
        if not self._masters:  # else it is that of other outstations still
            self._wire.drop(f"{successor} took its place")
