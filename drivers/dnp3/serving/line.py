"""One connection or serial port of an outstation, and the masters that use it."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, Protocol

from drivers.dnp3.serving.peer import Master
from drivers.dnp3.wire.channel import Channel, StationEvent
from drivers.dnp3.wire.events import Unreachable
from drivers.dnp3.wire.outstation import OutstationSession
from gateway.core.health.admission import Phase

if TYPE_CHECKING:
    from drivers.dnp3.serving.server import Dnp3Server

_log = logging.getLogger("gateway.dnp3")

# a connection with traffic this recent counts as alive when it is replaced
_ALIVE_NS: Final = 10_000_000_000
# log interval: two masters may displace each other several times a second
_LOG_INTERVAL_NS: Final = 60_000_000_000


class Wire(Protocol):
    """A connection or an endpoint."""

    def wake(self) -> None:
        """Signal that the session has something to send."""
        ...

    def drop(self, reason: str) -> None:
        """Close the connection immediately."""
        ...


class Line:
    """One connection, as an `Owner` for the pump.

    With `host` it is inbound, and its frames identify the master.
    """

    def __init__(
        self,
        server: Dnp3Server,
        wire: Wire,
        *,
        name: str,
        masters: Iterable[Master] = (),
        perhaps: Iterable[Master] = (),
        host: str = "",
    ) -> None:
        """`masters` are known to use this connection, and one of `perhaps` may. `name` is a display name."""
        self.name: Final = name
        self._server: Final = server
        self._wire: Final = wire
        self.host: Final = host
        self._masters: Final = {master.session: master for master in masters}
        self._possible_masters: Final = tuple(perhaps)
        self.session: Final = Channel(
            server.channel, self._identify_master if host else None, frames=server.frames
        )
        now_ns = server.clock.monotonic_ns()
        for master in self._masters.values():
            self.session.join(master.session, local=master.local, remote=master.remote, now_ns=now_ns)

    def wake(self) -> None:
        """Signal that there is something to send to one of the masters."""
        self._wire.wake()

    # Owner

    def link_up(self) -> None:
        """Bring the known masters online so that they can receive events, and probe for the possible ones."""
        self.session.on_connect(self._server.clock.monotonic_ns())
        for master in self._masters.values():
            master.online(self)
        for master in self._possible_masters:
            self.session.call(local=master.local, remote=master.remote)

    def link_events(self, events: list[StationEvent]) -> None:
        """Pass session events to their masters."""
        for station_event in events:
            assert isinstance(station_event.session, OutstationSession)  # only outstation sessions join
            if isinstance(station_event.event, Unreachable):
                self._server.exceptions["no answer of the link layer"] += 1
                if self._server.is_stream:
                    self._wire.drop(station_event.event.reason)
            else:
                self._masters[station_event.session].handle_event(station_event.event)

    def link_is_valid(self) -> bool:
        """Return whether a frame of a configured master has arrived."""
        return bool(self.session.addressed)

    def link_phase(self) -> Phase:
        """Return whether a request is in progress."""
        if self.session.addressed and any(master.operator.in_progress for master in self._masters.values()):
            return Phase.ANSWERING
        return Phase.RECEIVING if self.session.is_receiving else Phase.IDLE

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - counted by the endpoint
        """Take the masters offline. Their events are kept for the next connection."""
        for master in self._masters.values():
            if master.line is self:
                master.offline()

    # Identifying the master

    def _identify_master(self, local: int, remote: int) -> OutstationSession | None:
        """Return the session for a master's first frame, replacing its older connection.

        Return None if it is unknown.
        """
        server = self._server
        master = server.masters.get((local, remote))
        if master is None or not master.allows_host(self.host):
            server.exceptions["unknown address"] += 1
            return None
        if master.line is not None:
            master.line.release_master(master, self.name)
        self._masters[master.session] = master
        master.online(self)
        return master.session

    def release_master(self, master: Master, successor: str) -> None:
        """Release a master that has reconnected.

        This connection is half-open or belongs to a master with the same address.
        """
        now_ns = self._server.clock.monotonic_ns()
        is_alive = now_ns - self.session.last_received_ns < _ALIVE_NS
        is_rival = is_alive and successor.rpartition(":")[0] != self.name.rpartition(":")[0]
        if is_rival:
            self._server.exceptions["two masters with one address"] += 1
        if now_ns >= master.quiet_ns:
            master.quiet_ns = now_ns + _LOG_INTERVAL_NS
            fields = {"master": master.name, "address": master.remote, "before": self.name, "now": successor}
            if is_rival:
                _log.warning("a second master with the same address replaced the first", extra=fields)
            else:
                _log.info("master reconnected; closing its older connection", extra=fields)
        self.link_events(self.session.leave(master.session, now_ns))
        master.offline()
        del self._masters[master.session]
        if not self._masters:  # otherwise other masters still use this connection
            self._wire.drop(f"replaced by {successor}")
