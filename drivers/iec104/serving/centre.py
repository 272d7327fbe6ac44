"""A control centre's connection and its redundancy group.

Status events are sent before measurements, each in order, and both are interleaved with responses.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

from drivers.iec104.serving.asdu_queue import AsduQueue, EventAsdu
from drivers.iec104.serving.event_encoder import EventEncoder
from drivers.iec104.serving.file_server import FileServer
from drivers.iec104.serving.freezing import Freezer
from drivers.iec104.serving.inbox import Inbox
from drivers.iec104.serving.mirrors import Mirrors
from drivers.iec104.serving.operating import CommandHandler
from drivers.iec104.serving.requests import Requests, end_of_initialisation
from drivers.iec104.serving.responses import PendingResponse
from drivers.iec104.serving.served import ServedObject
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.events import (
    Confirmed,
    Event,
    Ignored,
    Lost,
    NoResponse,
    Received,
    Started,
    Stopping,
)
from drivers.iec104.wire.files import FILE_SIZE_MAX
from drivers.iec104.wire.session import Role, Session, State
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.aio.server.listener import Connection, Network, is_in_networks
from gateway.core.bounded import QueueLimit
from gateway.core.health.admission import Phase
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.server_feed import ServerFeed

if TYPE_CHECKING:
    from drivers.iec104.serving.server import Iec104Server

_log = logging.getLogger("gateway.iec104")

# ASDUs queued in a session beyond its window, so that more are ready when an acknowledgement arrives
SEND_AHEAD: Final = 8
ANSWERS_MAX: Final = 32  # limit on pending interrogation and periodic responses per connection
TOO_MANY_RESPONSES: Final = "too many answers"
OTHER_CENTRE_ACTIVE: Final = "another control centre has the data"

ANSWERS: Final = QueueLimit(
    noun="iec104_server_answers",
    unit="answers",
    what="client interrogations with a response in progress",
    beyond="further interrogations are rejected",
    lost="refused",
    labels=("server",),
    holds=("Client._answers",),
)


class Group:
    """A redundancy group: a set of clients of which only one at a time receives events.

    If no members are configured, the group consists of the clients from a single address. Otherwise two
    control centres could take the event stream from each other, and each would miss some events.
    """

    def __init__(self, name: str, networks: tuple[Network, ...], encoder: EventEncoder) -> None:
        self.name: Final = name
        self.networks: Final = networks
        self.encoder: Final = encoder
        self.feed: Final = ServerFeed(self._wake)
        self.started: Client | None = None
        self.end_of_init_sent = False  # whether the end of initialisation has been sent
        self._last_rejected_host = ""  # host of the last rejected client

    def holds(self, host: str) -> bool:
        """Return whether a client at `host` belongs to the group."""
        return not self.networks or is_in_networks(host, self.networks)

    def start(self, client: Client) -> bool:
        """Send the group's events to `client` from now on.

        A previously started client is disconnected and its unconfirmed events are requeued.

        Return False if a client on another host is receiving the events and the two are not configured as one
        group.
        """
        before = self.started
        if before is not None and before is not client:
            if not self.networks and before.host != client.host:
                if self._last_rejected_host != client.host:
                    self._last_rejected_host = client.host
                    _log.warning(
                        "a second control centre requested data transfer: list each control centre under "
                        "`clients` of the link",
                        extra={"client": client.host, "has_it": before.host},
                    )
                return False
            before.hand_over(f"replaced by {client.name}, another connection of {self.name}")
        self.started = client
        if self.feed.start_for(client.host, is_listed=bool(self.networks)):
            self.encoder.urgent.clear()
            self.encoder.other.clear()
        self.feed.online()
        return True

    def stop(self, client: Client) -> None:
        """Stop sending events to `client`, if it is the active one."""
        if self.started is client:
            self.started, self.feed.host = None, ""
            self.feed.offline()

    def _wake(self) -> None:
        if self.started is not None:
            self.started.wake()


class Client:
    """One client connection. It implements `Owner` for the pump and `Host` for its requests."""

    def __init__(self, server: Iec104Server, group: Group, connection: Connection) -> None:
        self._server: Final = server
        self._group: Final = group
        self._connection: Final = connection
        self.name: Final = str(connection.peer)
        self.host: Final = connection.peer.host
        self.session: Final = Session(
            Role.CONTROLLED, server.settings, server.codec, frames=server.frames, name=self.name
        )
        self._fill_below: Final = server.settings.k + SEND_AHEAD
        self._answers: deque[PendingResponse] = deque()  # at most ANSWERS_MAX
        self._is_fill_due = False
        self._mirrors: Final = Mirrors(
            self,
            returns=server.state.returns,
            read=self._read,
            read_device=self._read_device,
            zone=server.state.zone,
            clock=server.clock,
        )
        self.operator: Final = CommandHandler(
            command_service=server.command_service,
            launch=server.launch,
            issuer=f"{server.name}:{connection.peer.host}",
            reply=self._reply,
            now_ns=server.clock.monotonic_ns,
            select_ns=server.select_ns,
            mirrors=self._mirrors,
        )
        self._file_server: Final = FileServer(
            server.state.files,
            self,
            read=server.read,
            list_files=server.list_files,
            launch=server.launch,
            segment_size=server.codec.segment_capacity(),
            entries=server.codec.capacity(TypeId.F_DR_TA_1),
        )
        self._inbox: Final = Inbox(
            self,
            store_file=server.store_file,
            launch=server.launch,
            bytes_max=min(server.state.inbox_max, FILE_SIZE_MAX),
        )
        self._requests: Final = Requests(
            server.state,
            self,
            self.operator,
            self._file_server,
            self._inbox,
            group.encoder.parameters,
            freezer=Freezer(server.state, group.encoder.freezes, launch=server.launch, clock=server.clock),
            group_clock=group.encoder.clock,
            clock=server.clock,
        )

    @property
    def pending_responses(self) -> int:
        """The number of responses in progress."""
        return len(self._answers)

    def has_waiting_events(self, *, only_status: bool) -> bool:
        """Return whether events of the group remain to be sent."""
        feed, encoder = self._group.feed, self._group.encoder
        if self._group.started is not self:
            return False
        if feed.has_urgent or not encoder.urgent.is_empty:
            return True
        return not only_status and (bool(feed.window) or feed.is_behind or not encoder.other.is_empty)

    def _read_device(self, device: str) -> None:
        if self._server.state.devices is not None:
            self._server.state.devices.read_now(device)

    def _read(self, served: ServedObject) -> tuple[Value, Quality, int | None]:
        station = self._server.state.stations[served.common_address]
        served = station.objects.get(served.address, served)  # a reload may have replaced it
        moment = self._server.state.snapshot((served.layout,), self._server.clock.monotonic_ns())
        return moment.read_point(served.layout, served.column)

    def wake(self) -> None:
        """Schedule the sending of new events."""
        if not self._is_fill_due:
            self._is_fill_due = True
            asyncio.get_running_loop().call_soon(self._fill_and_send)

    # Owner

    def link_up(self) -> None:
        """Start the session. No data is sent until STARTDT arrives."""
        self.session.on_connect(self._server.clock.monotonic_ns())

    def link_events(self, events: list[Event]) -> None:
        """Handle the session's events, then refill the send queue."""
        for event in events:
            if isinstance(event, Confirmed):
                for token in event.tokens:
                    if isinstance(token, EventAsdu):
                        token.confirm()
            elif isinstance(event, Received) and not event.fault:
                self._server.requests += 1
                if event.asdu.type_id == TypeId.C_RD_NA_1:
                    self._group.feed.record_response()
                self._requests.handle(event.asdu)
            else:
                self._handle_rare_event(event)
        self._fill()

    def link_is_valid(self) -> bool:
        """Return whether a valid frame has arrived. A standby connection sends only TESTFR."""
        counters = self.session.counters
        return bool(counters.u_received or counters.i_received)

    def link_phase(self) -> Phase:
        """Return whether a command is in progress.

        STARTDT alone does not protect against eviction, because the client may be gone.
        """
        return Phase.ANSWERING if self.operator.in_progress else Phase.IDLE

    def link_closing(self) -> None:
        """Send nothing before closing: a client reconnects after a disconnect, whereas STOPDT would make it
        wait.
        """

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - counted by the listener
        """Discard the client's selections and file transfers, and unregister it."""
        self.operator.close()
        self._file_server.close()
        self._inbox.close()
        self._server.clients.discard(self)

    def _handle_rare_event(self, event: Event) -> None:
        if isinstance(event, Started):
            if self._group.start(self):
                self._send_end_of_init()
            else:
                self._server.state.refused[OTHER_CENTRE_ACTIVE] += 1
                self._connection.drop(OTHER_CENTRE_ACTIVE)
        elif isinstance(event, Stopping):
            self._requeue([], self.session.withdraw())
            self._group.stop(self)
            self.restart()
        elif isinstance(event, Lost):
            self._requeue(event.unconfirmed, event.unsent)
            self._group.stop(self)
        elif isinstance(event, Received | Ignored):
            self._server.not_understood.record(event.fault, event.octets, {"client": self.host})
            # acknowledged like any other frame, or the client would repeat it
            if isinstance(event, Received):
                self._requests.handle_undecodable(self.session.codec.first_object(event.octets))
        elif isinstance(event, NoResponse):
            self._connection.drop(f"no {event.expected} within {event.waited_ns / 1e9:.0f} s (t1)")

    def hand_over(self, reason: str) -> None:
        """Close this connection immediately, so that another connection of the group can resume where it
        stopped.
        """
        self.link_events(self.session.lost(self._server.clock.monotonic_ns()))
        self._connection.drop(reason)

    def _requeue(self, unconfirmed: list[object], unsent: list[object]) -> None:
        """Requeue the events that the client may not have received.

        The next started client gets them first.
        """
        for token in reversed((*unconfirmed, *unsent)):
            if isinstance(token, EventAsdu):
                token.requeue()

    def _send_end_of_init(self) -> None:
        if not self._group.end_of_init_sent:
            self._group.end_of_init_sent = True
            for common_address in self._server.state.stations:
                self.send(end_of_initialisation(common_address, 0))

    # Host of requests

    def send(self, asdu: Asdu) -> None:
        """Send a response ahead of any waiting events."""
        if self.session.state is not State.STARTED:
            return  # stopped or disconnected in the meantime
        if self.session.capacity() <= 0:
            self._connection.drop("request flood: the client is not accepting responses")
            return
        self.session.send(asdu, token=None)
        self._connection.wake()  # a command result or a file may be ready long after the request

    def _reply(self, asdu: Asdu, cause: int, **options: Any) -> None:
        self._requests.reply(asdu, cause, **options)

    def queue_response(self, asdus: Iterator[Asdu], name: tuple[int, ...]) -> bool:
        """Queue a response built from current values; return False if too many are pending.

        Later events are sent after it. Earlier ones go first, unless they are on disk or would delay a
        later status event.
        """
        if len(self._answers) >= ANSWERS_MAX:
            self._server.state.refused[TOO_MANY_RESPONSES] += 1
            return False
        if name[1:] != (Cause.PERIODIC,):  # cyclic points have no events
            self._group.feed.record_response()
        encoder, (urgent, other) = self._group.encoder, self._group.feed.windows()
        after = encoder.urgent.taken + urgent, encoder.other.taken + other
        self._answers.append(PendingResponse(asdus, after, name))
        self.wake()
        return True

    def end(self, name: tuple[int, ...]) -> bool:
        """Cancel the named response; return whether it was pending."""
        response = next((pending for pending in self._answers if pending.name == name), None)
        if response is not None:
            self._answers.remove(response)
        return response is not None

    def has(self, name: tuple[int, ...]) -> bool:
        """Return whether the named response is still in progress."""
        return any(pending.name == name for pending in self._answers)

    def restart(self) -> None:
        """Discard the selections and the responses in progress."""
        self.operator.close()
        self._answers.clear()

    # Sending

    def _fill_and_send(self) -> None:
        self._is_fill_due = False
        try:
            self._fill()
        except Exception:  # noqa: BLE001 - a failure of one client must not affect the others
            _log.exception("cannot send events; closing the connection", extra={"client": self.name})
            self._connection.drop("internal gateway error")
        self._connection.flush()

    def _fill(self) -> None:
        """Queue only as many ASDUs as the session can send soon, because command responses must wait behind
        them.
        """
        session = self.session
        if session.state is not State.STARTED or self._group.started is not self:
            return
        queue_max, other = session.settings.queue_max, self._group.encoder.other
        has_only_other = False  # then no status event can arrive before this call returns
        while queue_max - session.capacity() < self._fill_below:
            event = other.ready.popleft() if has_only_other and other.ready else self._next_events()
            if event is not None:
                has_only_other = event.queue is other
                if not self._mirrors.admit(event.asdu):
                    event.requeue()
                    return
                session.send(event.asdu, token=event)
                continue
            if not self._answers:
                return
            response = self._answers[0]
            response.after = (0, 0)  # events wait until the response is complete
            asdu = next(response.asdus, None)
            if asdu is None:
                self._answers.popleft()
            else:
                session.send(asdu, token=None)

    def _next_events(self) -> EventAsdu | None:
        """Return the next event ASDU, or None if there is none or a response is due first."""
        encoder, feed = self._group.encoder, self._group.feed
        urgent_max, other_max = self._answers[0].after if self._answers else (math.inf, math.inf)
        event = self._next_of(encoder.urgent, feed.take_urgent, urgent_max)
        if event is not None or (self._answers and feed.has_urgent):
            return event
        return self._next_of(encoder.other, feed.take_other, other_max)

    def _next_of(
        self, queue: AsduQueue, take: Callable[[], DeliveryEntry | None], taken_max: float
    ) -> EventAsdu | None:
        encoder = self._group.encoder
        while not queue.ready:
            entry = take() if queue.taken < taken_max else None
            if entry is None:
                queue.close()
                return queue.ready.popleft() if queue.ready else None
            if self._group.feed.is_new_period:
                encoder.parameters.forget_reports()
            encoder.add(entry, queue)
        return queue.ready.popleft()
