"""The outstation's state for one master: its session, events and controls, independent of the connection."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from drivers.dnp3.keys import KeyFileError, write_keys
from drivers.dnp3.outstation_link import consumer_name
from drivers.dnp3.serving.classes import Classes
from drivers.dnp3.serving.database import StaticData
from drivers.dnp3.serving.file_server import FileServer
from drivers.dnp3.serving.freezing import Freezer
from drivers.dnp3.serving.operating import Operator, Outputs
from drivers.dnp3.serving.outstation_events import OutstationEvents
from drivers.dnp3.serving.reporting import WINDOW, EventsOf, Reporter, release_events
from drivers.dnp3.serving.request_handler import TIME_VALID_NS, Policy, RequestHandler
from drivers.dnp3.timestamps import time_ms
from drivers.dnp3.wire.event_buffer import CLASSES, EventBuffer
from drivers.dnp3.wire.events import (
    Confirmed,
    Declined,
    Deselected,
    Event,
    KeysChanged,
    RequestReceived,
    Unauthenticated,
    Unconfirmed,
)
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.secure.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.terms import Indications
from gateway.aio.server.listener import Network, is_in_networks
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.kit.centre_time import CentreTime
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue

if TYPE_CHECKING:
    from drivers.dnp3.serving.line import Line

_log = logging.getLogger("gateway.dnp3")
_NO_INDICATIONS: Final = Indications(0)
_LOG_INTERVAL_NS: Final = 60_000_000_000


class OutstationState(msgspec.Struct, frozen=True, kw_only=True):
    """The state that all masters of an outstation share. `paths` maps file names to local paths."""

    name: str  # includes the link name, as in issuer names
    outstation: str  # name within the link, if there are several
    local: int  # the outstation's address
    data: StaticData
    outputs: Outputs
    events_of: EventsOf
    policy: Policy
    paths: Mapping[str, Path]
    read: Callable[[Callable[[], Any]], Coroutine[Any, Any, Any]]
    fragment_size: int
    command_service: CommandService
    launch: Launch
    clock: Clock
    refused: Counter[str]
    notes: OutstationEvents
    freezer: Freezer
    keys: Path | None = None  # the update key file, if an authority may change keys


class Master:
    """One master of the outstation, implementing `request_handler.Host`.

    Its session and buffers outlive connections.
    """

    def __init__(
        self,
        name: str,
        remote: int,
        networks: Collection[Network],
        station: OutstationState,
        make_session: Callable[[EventBuffer], OutstationSession],
    ) -> None:
        """`remote` is the master's DNP3 address.

        `networks` restricts where it may connect from, unless it is empty.
        """
        self.name: Final = name
        self.local: Final = station.local
        self.freezer: Final = station.freezer
        self.remote: Final = remote
        self.line: Line | None = None  # its current connection
        self.last_host = ""  # the address of its last connection, unless `networks` lists its addresses
        self.quiet_ns = 0  # reconnects are not logged until this monotonic time
        self._networks: Final = tuple(networks)
        self._station: Final = station
        self._clock: Final = station.clock
        self._time: CentreTime | None = None
        self._is_load_due = False
        self._auth_quiet_ns = 0  # authentication failures are not logged until this time
        buffer = EventBuffer((WINDOW, WINDOW, WINDOW))
        buffer.refill, buffer.refill_status = self._refill, self._refill_status
        classes = Classes(station.data)
        self.session: Final = make_session(buffer)
        self._reporters: Final = {
            consumer_name(name, number, station.outstation): Reporter(
                number,
                buffer,
                events_of=station.events_of,
                class_of=classes.event_class,
                deadband_of=station.data.deadband_of,
                changes=lambda: classes.changes + station.data.changes,
                zone=station.data.zone,
                now_ns=self._clock.monotonic_ns,
                wake=self.wake,
            )
            for number in CLASSES
        }
        station.data.on_read.append(self._record_response)
        self.operator: Final = Operator(
            command_service=station.command_service,
            launch=station.launch,
            issuer=f"{station.name}:{name}",
            outputs=station.outputs,
            send_response=self.respond,
            on_controlled=station.notes.record_controls,
            on_rejected=lambda status: self._count_rejection(
                f"status {status} {status.name.lower().replace('_', ' ')}"
            ),
        )
        self._file_server: Final = (
            FileServer(station.paths, read=station.read, fragment_size=station.fragment_size)
            if station.paths
            else None
        )
        self._requests: Final = RequestHandler(
            self,
            data=station.data,
            classes=classes,
            freezer=station.freezer,
            operator=self.operator,
            file_server=self._file_server,
            policy=station.policy,
            clock=station.clock,
            launch=station.launch,
            on_rejected=self._count_rejection,
        )

    def allows_host(self, host: str) -> bool:
        """Return whether the master may connect from this host."""
        return not self._networks or is_in_networks(host, self._networks)

    def feeds(self) -> Mapping[str, DeliveryQueue]:
        """Return the master's delivery queues by journal consumer name."""
        return {name: reporter.feed for name, reporter in self._reporters.items()}

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths of the master's event buffers."""
        return tuple(reporter.level(name) for name, reporter in self._reporters.items())

    # Connection state

    def start(self) -> None:
        """Preload events, so that a master that connects, polls once and disconnects receives them."""
        for reporter in self._reporters.values():
            reporter.feed.online()

    def online(self, line: Line) -> None:
        """Attach the master to a connection."""
        self.line = line
        self.check_clock()
        if line.host:
            self._start_for(line.host)
        for reporter in self._reporters.values():
            reporter.feed.online()

    def _start_for(self, host: str) -> None:
        is_listed = bool(self._networks)
        self.last_host = "" if is_listed else host
        # all classes have had the same addresses, and share the buffer
        rewound = [item.feed.start_for(host, is_listed=is_listed) for item in self._reporters.values()]
        if any(rewound):
            self.session.buffer.clear()
            for reporter in self._reporters.values():
                reporter.clear()

    def offline(self) -> None:
        """Detach the master.

        Unconfirmed events stay in its buffer, and those that do not fit stay on disk.
        """
        self.line = None
        for reporter in self._reporters.values():
            reporter.feed.host = ""
        self.wake()
        if self._file_server is not None:
            self._file_server.close()

    def wake(self) -> None:
        """Signal that there may be events to send, or to preload if the master is offline."""
        if self.line is not None:
            self.line.wake()
        elif not self._is_load_due:
            self._is_load_due = True
            asyncio.get_running_loop().call_soon(self._load)

    def _load(self) -> None:
        self._is_load_due = False
        if self.line is None:
            for reporter in self._reporters.values():
                reporter.load()

    def _record_response(self) -> None:
        for reporter in self._reporters.values() if self.line is not None else ():
            reporter.feed.record_response()

    def _refill(self) -> None:
        for reporter in self._reporters.values():
            reporter.fill()

    def _refill_status(self) -> None:
        for reporter in self._reporters.values():
            reporter.fill_status()

    # Session events

    def handle_event(self, event: Event) -> None:
        """Handle an event from the master's session."""
        if isinstance(event, Confirmed):
            release_events(event.tokens)
        elif isinstance(event, RequestReceived):
            self._requests.handle(event)
        elif isinstance(event, Declined):
            self.operator.decline(event.objects, event.status)
        elif isinstance(event, Deselected):
            self.operator.deselect(event.number)
        elif isinstance(event, Unconfirmed):
            self._count_rejection("events not confirmed in time")
        elif isinstance(event, Unauthenticated):
            self._count_rejection("not authenticated")
            now_ns = self._clock.monotonic_ns()
            if now_ns >= self._auth_quiet_ns:  # rate-limited so that key guessing cannot flood the log
                self._auth_quiet_ns = now_ns + _LOG_INTERVAL_NS
                fields = {"master": self.name, "reason": event.reason}
                _log.warning("master authentication failed", extra=fields)
        elif isinstance(event, KeysChanged) and self._station.keys is not None:
            self._station.launch("dnp3 keys", self._store_keys(event, self._station.keys))

    async def _store_keys(self, changed: KeysChanged, path: Path) -> None:
        """Write new update keys to disk before the change is confirmed to the master."""
        failure, now_ms = "", time_ms(self._clock.wall_ns())
        try:
            await self._station.read(
                lambda: write_keys(path, self.remote, changed.user, changed.credential, now_ms)
            )
        except KeyFileError as error:
            failure = str(error)
            _log.error("cannot write update keys", extra={"master": self.name, "reason": failure})
        if changed.is_awaited and isinstance(self.session, SecureOutstationSession):
            self.session.on_keys_stored(changed, self._clock.monotonic_ns(), is_kept=not failure)
            self.wake()

    def _count_rejection(self, reason: str) -> None:
        self._station.refused[reason] += 1

    # Request handler interface

    def respond(
        self, request: RequestReceived, objects: Sequence[Objects], errors: Indications = _NO_INDICATIONS
    ) -> bool:
        """Send the response to a request. Return False if the master is no longer waiting for it."""
        is_awaited = self.session.respond(request.number, self._clock.monotonic_ns(), objects, errors)
        self.wake()
        return is_awaited

    def restart(self) -> None:
        """Restart the session. The response is already queued and does not yet indicate the restart."""
        _log.info("master restarted the outstation", extra={"master": self.name})
        self.session.restart()
        self.wake()

    # Time synchronisation

    def set_time(self, master_time: CentreTime) -> None:
        """Store the time that the master has written."""
        self._time = master_time
        self.check_clock()

    def check_clock(self) -> None:
        """Set NEED_TIME if the gateway's clock is not synchronised and the master's last time has expired."""
        time, is_synchronised = self._time, self._clock.is_synchronised()
        if time is not None and self._clock.monotonic_ns() - time.at_ns > TIME_VALID_NS:
            time = None
        needs = self._station.policy.takes_clock and not is_synchronised and time is None
        self.session.state = Indications.NEED_TIME if needs else _NO_INDICATIONS
        for reporter in self._reporters.values():
            reporter.masters_time = None if is_synchronised else self._time
