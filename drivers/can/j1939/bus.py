"""J1939 on an open bus: routes each node's frames to the tags of its device, and acts as the gateway's own
node.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from drivers.can.j1939.commands import Commands
from drivers.can.j1939.device import J1939Device
from drivers.can.j1939.plans import DevicePlan
from drivers.can.j1939.requests import Requests, parse_acknowledgement
from drivers.can.missing import MissingMessages
from drivers.can.protocol import NEVER_NS, ProtocolHost, Receive, combine_receivers
from drivers.can.signals.reading import RENEW_INTERVAL_NS, MessageReader
from drivers.can.wire.frame import ERROR, EXTENDED, REMOTE, Frame
from drivers.can.wire.j1939 import transport
from drivers.can.wire.j1939.address_claim import AddressClaim
from drivers.can.wire.j1939.identifier import (
    ACKNOWLEDGEMENT,
    ADDRESS_CLAIMED,
    COMMANDED_ADDRESS,
    DM1,
    DM2,
    GLOBAL,
    REQUEST,
    Header,
    address_text,
    has_destination,
    join,
    pgn_bytes,
    pgn_from,
    split,
)
from drivers.can.wire.j1939.name import text as name_text
from drivers.can.wire.j1939.nodes import NodeTable
from drivers.can.wire.j1939.receiving import Message
from drivers.can.wire.withdrawal import withdrawable
from gateway.core import quality as q
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.command import Command, CommandResult
from gateway.core.point import Value

if TYPE_CHECKING:
    from gateway.core.alarms import Fault

UNSENT_MAX: Final = 4096
RETRY_NS: Final = 10_000_000  # retry delay when the transmit queue of the bus is full

RECEIVING: Final = QueueLimit(
    noun="can_j1939_receiving",
    unit="messages",
    what="multi-packet J1939 messages being received",
    beyond="further connections are rejected; each sender can have one broadcast",
    lost="refused",
    labels=("link",),
)
SENDING: Final = QueueLimit(
    noun="can_j1939_sending",
    unit="frames",
    what="J1939 frames waiting for space in the transmit queue",
    beyond="further frames are dropped, and their request or transfer fails",
    labels=("link",),
)
_EVERY_FRAME_PGNS: Final = frozenset({*transport.PGNS, ADDRESS_CLAIMED, REQUEST, ACKNOWLEDGEMENT, DM1, DM2})


class J1939Bus:
    """The J1939 implementation of `BusProtocol`."""

    def __init__(
        self, link: str, plans: Mapping[str, DevicePlan], claim: AddressClaim | None, host: ProtocolHost
    ) -> None:
        """`claim` claims the gateway's own address. It is None if the gateway only listens."""
        self._link: Final = link
        self._host: Final = host
        self._claim: Final = claim
        self._nodes: Final = NodeTable()
        self._transport: Final = transport.Transport()
        self._missing: Final = MissingMessages(self._device_changed, self._repeat_unanswered)
        self._requests: Final = Requests(self._send_request)
        self._unsent: list[Frame] = []
        self._dropped = 0
        self._retry_ns: int | None = None  # when to retry sending the unsent frames
        self._reported_deadline_ns: int | None = None  # the deadline last reported to the driver
        self._is_duplicate_name_logged = False
        self._devices: Final = {
            name: J1939Device(
                plan,
                host.readings[name],
                missing=self._missing,
                requests=self._requests,
                report=partial(_report, host, name),
                identified=partial(host.identified, name),
            )
            for name, plan in plans.items()
        }
        self._commands: Final = Commands(
            self._devices.values(),
            transport=self._transport,
            requests=self._requests,
            host=host,
            send_frames=self._send_frames,
        )
        self.senders: Final = self._commands.senders
        self.can_combine: Final = self._commands.can_combine
        self._renewed_ns = NEVER_NS  # when unchanged messages are next processed again

    # Frames

    def receiver(self, identifier: int) -> Receive | None:
        """Return the callback for frames with this identifier, or None to ignore them."""
        if not identifier & EXTENDED or identifier & (REMOTE | ERROR):
            return None
        header = split(identifier)
        receive = self._receiver(header)
        if header.pgn != ADDRESS_CLAIMED and self._nodes.is_watched(header.source):
            return partial(self._on_watched_frame, header.source, receive)
        return receive

    def needs_every_frame(self, identifier: int) -> bool:
        """Return whether every frame with this identifier is needed, not only the latest."""
        pgn = split(identifier).pgn
        return pgn in _EVERY_FRAME_PGNS or any(station.needs_each(pgn) for station in self._devices.values())

    def _receiver(self, header: Header) -> Receive | None:
        pgn, source = header.pgn, header.source
        if pgn == ADDRESS_CLAIMED:
            return partial(self._on_address_claim, source)
        if pgn == REQUEST:
            return None if self._claim is None else partial(self._on_request, header)
        if source == self._transport.sender.address:
            return None  # echo of the gateway's own frame
        if pgn in transport.PGNS:
            return partial(self._on_transport_frame, header)
        if pgn == ACKNOWLEDGEMENT:
            return partial(self._on_acknowledgement, header)
        return combine_receivers(self._receivers_for(pgn, source, header.destination))

    def _receivers_for(
        self, pgn: int, source: int, destination: int, *, is_whole: bool = False
    ) -> list[Receive]:
        return [
            receive
            for station in self._devices.values()
            if station.address == source
            for receive in station.receivers(pgn, destination, is_whole=is_whole)
        ]

    def _on_transport_frame(self, header: Header, frame: Frame) -> None:
        now_ns = self._host.clock.monotonic_ns()
        events = self._transport.receive(header, frame[1], now_ns, frame[2])
        for event in events:
            if isinstance(event, Message):
                self._on_long_message(event, now_ns)
            else:
                self._commands.finish(event)
        if events or self._transport.has_frames or header.pgn not in transport.DATA:
            self._send_frames(())  # most data packets change no deadline and need no response

    def _on_long_message(self, message: Message, now_ns: int) -> None:
        if message.pgn == COMMANDED_ADDRESS and self._claim is not None and len(message.data) == 9:
            name, address = int.from_bytes(message.data[:8], "little"), message.data[8]
            self._claim.on_commanded_address(name, address, now_ns)
            self._address_changed(now_ns)
        destination = message.destination if has_destination(message.pgn) else GLOBAL
        for receive in self._receivers_for(message.pgn, message.source, destination, is_whole=True):
            receive((join(message.pgn, source=message.source), message.data, message.received_ns))

    # Nodes

    def _on_address_claim(self, source: int, frame: Frame) -> None:
        if len(frame[1]) < 8:
            return
        name, now_ns = int.from_bytes(frame[1][:8], "little"), self._host.clock.monotonic_ns()
        if self._claim is not None:
            self._claim.on_claim(source, name, self._nodes.names, now_ns)
            self._address_changed(now_ns)
            if name == self._claim.name:
                self._warn_of_duplicate_name()
                return
        if self._nodes.record_claim(source, name, now_ns):
            self._nodes_changed(frame[2])

    def _warn_of_duplicate_name(self) -> None:
        assert self._claim is not None
        if self._claim.has_duplicate_name and not self._is_duplicate_name_logged:
            self._is_duplicate_name_logged = True
            self._host.log.warning(
                "another node uses the gateway's NAME: set a different `name` for the link",
                extra={"link": self._link, "name": name_text(self._claim.name)},
            )

    def _on_watched_frame(self, source: int, receive: Receive | None, frame: Frame) -> None:
        """Handle a frame from an address that its node has left, or from one of two nodes with
        the same NAME.
        """
        if self._nodes.record_frame(source, self._host.clock.monotonic_ns()):
            self._nodes_changed(frame[2])
        elif receive is not None:
            receive(frame)

    def _nodes_changed(self, time_ns: int) -> None:
        for name, station in self._devices.items():
            before = station.address
            if station.locate(self._nodes):
                self._on_device_address_change(name, station, before)
            station.publish_node(self._nodes, time_ns)
        self._host.forget_receivers()
        self._send_frames(())

    def _on_device_address_change(self, name: str, station: J1939Device, before: int | None) -> None:
        if station.address is None:
            self._host.log.warning("device not found", extra={"device": name, "reason": station.reason})
            self._host.readings[name].mark(station.plan.columns, q.BAD | q.COMM_LOST)
            self._host.state(name, station.reason)
            return
        fields = {"device": name, "address": address_text(station.address)}
        if before is None:
            self._host.log.info("device found", extra=fields)
            self._refresh_device(station)
        else:
            self._host.log.info("device address changed", extra={**fields, "before": address_text(before)})

    def _device_changed(self, name: str, reason: str) -> None:
        """Update a device's state when all its messages have stopped (`reason` is set) or one
        arrives again.
        """
        station = self._devices[name]
        if reason:
            self._missing.suspend(name)
            self._host.readings[name].mark(station.plan.columns, q.BAD | q.COMM_LOST)
        else:
            self._refresh_device(station)
        self._host.state(name, reason and (station.reason or reason))

    def _refresh_device(self, station: J1939Device) -> None:
        """Publish the node's NAME and address and repeat all requests, after the device has appeared or
        returned.
        """
        station.publish_node(self._nodes, self._host.clock.wall_ns())
        self._requests.poll_now(station.polls, self._host.clock.monotonic_ns())

    def _repeat_unanswered(self, device: str) -> None:
        """Repeat the requests that were sent before the device had started."""
        polls = [poll for poll in self._devices[device].polls if poll.is_requested]
        self._requests.poll_now(polls, self._host.clock.monotonic_ns())

    def read_now(self, device: str, now_ns: int) -> None:
        """Request the device's polled messages now. Its other messages arrive unsolicited."""
        if device in self._devices:
            self._requests.poll_now(self._devices[device].polls, now_ns)

    def _on_request(self, header: Header, frame: Frame) -> None:
        assert self._claim is not None
        own_address, pgn = self._claim.address, pgn_from(frame[1])
        if header.destination not in (GLOBAL, own_address) or len(frame[1]) < 3:
            return
        if pgn == ADDRESS_CLAIMED:
            self._claim.on_request(header.source, self._host.clock.monotonic_ns())
            self._send_frames(())
        elif own_address is not None and header.destination == own_address and header.source != own_address:
            nack = bytes((1, 0xFF, 0xFF, 0xFF, header.source)) + pgn_bytes(pgn)
            self._send_frames([(join(ACKNOWLEDGEMENT, source=own_address), nack, 0)])

    def _on_acknowledgement(self, header: Header, frame: Frame) -> None:
        acknowledgement, own_address = parse_acknowledgement(frame[1]), self._transport.sender.address
        if acknowledgement is None or own_address is None:
            return
        # other nodes also send requests
        if header.destination == own_address or acknowledgement.asked_by in (own_address, GLOBAL):
            self._requests.on_acknowledgement(header.source, acknowledgement, self._host.clock.monotonic_ns())

    def _address_changed(self, now_ns: int) -> None:
        """Pass the gateway's address to the transport and the requests if it has changed."""
        assert self._claim is not None
        address = self._claim.address
        if address == self._transport.sender.address:
            return
        for outcome in self._transport.set_address(address):
            self._commands.finish(outcome)
        self._requests.end()
        if address is not None:
            fields = {"link": self._link, "address": address_text(address)}
            self._host.log.info("the gateway claimed an address on the bus", extra=fields)
            self._requests.start(now_ns)
        elif self._claim.conflict:
            fields = {"link": self._link, "reason": self._claim.conflict}
            self._host.log.warning("the gateway has no address on the bus", extra=fields)
        self._host.forget_receivers()

    # Bus state and deadlines

    def on_open(self, now_ns: int) -> None:
        """Start monitoring messages and claim an address after the bus has opened."""
        self._missing.on_open(now_ns)
        self._renewed_ns = now_ns + RENEW_INTERVAL_NS
        for name, station in self._devices.items():
            station.locate(self._nodes)
            station.mark_foreign_tags()
            if station.address is None:
                self._host.state(name, station.reason)
        if self._claim is not None:
            self._claim.on_open(now_ns)
        self._send_frames(())

    def lost(self) -> None:
        """Reset all state and fail the transfers in progress after the bus was lost."""
        self._missing.lost()
        self._nodes.clear()
        self._requests.end()
        for reader in self._readers():
            reader.reset()
        self._unsent.clear()
        self._retry_ns = self._reported_deadline_ns = None
        if self._claim is not None:
            self._claim.lost()
        for outcome in [*self._transport.lost(), *self._transport.set_address(None)]:
            self._commands.finish(outcome)

    def deadline_ns(self) -> int | None:
        """Return the earliest time at which `on_deadline` must be called."""
        times = [
            self._renewed_ns,
            self._missing.deadline_ns(),
            self._transport.deadline_ns(),
            self._requests.deadline_ns(),
            self._commands.deadline_ns(),
            self._nodes.deadline_ns(),
            self._retry_ns,
            None if self._claim is None else self._claim.deadline_ns(),
        ]
        return min((time for time in times if time is not None), default=None)

    def on_deadline(self, now_ns: int) -> None:
        """Run all timers that are due."""
        if self._renewed_ns <= now_ns:
            self._renewed_ns = now_ns + RENEW_INTERVAL_NS
            for reader in self._readers():
                reader.renew()
        self._missing.on_deadline(now_ns)
        if self._nodes.on_deadline(now_ns):
            self._nodes_changed(self._host.clock.wall_ns())
        for outcome in self._transport.on_deadline(now_ns):
            self._commands.finish(outcome)
        if self._claim is not None:
            self._claim.on_deadline(now_ns)
            self._address_changed(now_ns)
        self._requests.on_deadline(now_ns)
        self._commands.on_deadline(now_ns)
        if self._retry_ns is not None and now_ns >= self._retry_ns:
            self._retry_ns = None
        self._send_frames(())
        self._reported_deadline_ns = self.deadline_ns()

    def _readers(self) -> list[MessageReader]:
        return [reader for station in self._devices.values() for reader in station.readers]

    def _send_request(self, pgn: int, address: int, is_withdrawn: Callable[[], bool] | None) -> None:
        own_address = self._transport.sender.address
        if own_address is not None:
            frame = join(REQUEST, source=own_address, destination=address), pgn_bytes(pgn), 0
            self._send_frames([withdrawable(frame, is_withdrawn)])

    def _send_frames(self, frames: Sequence[Frame]) -> None:
        """Send `frames` and any pending address claim and transport frames, and report an earlier deadline to
        the driver.
        """
        claim_frames = [] if self._claim is None else self._claim.to_send()
        new = [*claim_frames, *self._transport.to_send(), *frames]
        free = UNSENT_MAX - len(self._unsent)
        self._unsent += new[:free]
        self._dropped += max(0, len(new) - free)
        if self._unsent and self._retry_ns is None:
            if self._host.sender.send_soon(self._unsent):
                self._unsent.clear()
            else:
                self._retry_ns = self._host.clock.monotonic_ns() + RETRY_NS
        due_ns = self.deadline_ns()
        if due_ns is not None and (self._reported_deadline_ns is None or due_ns < self._reported_deadline_ns):
            self._reported_deadline_ns = due_ns
            self._host.deadline_changed()

    # Commands and status

    def rejection_reason(self, device: str, tag: str, value: Value) -> str:
        """Return why the value cannot be written to the tag, or an empty string if it can."""
        return self._commands.rejection_reason(device, tag, value)

    async def write(self, command: Command, *others: Command) -> CommandResult | None:
        """Execute write commands in one message. Return None on success, otherwise the failure."""
        station, reason = self._devices[command.device], ""
        if self._claim is not None and self._claim.address is None:
            reason = self._claim.conflict or "the gateway has not claimed an address on the bus yet"
        result = await self._commands.execute((command, *others), station.address, reason or station.reason)
        self._send_frames(())
        return result

    def last_message(self, device: str, tag: str) -> bytes | None:
        """Return the raw data of the last message received for the tag, or None."""
        return self._devices[device].last_message(tag)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the queue depths for receiving and sending."""
        receiver = self._transport.receiver
        return (
            RECEIVING.at(len(receiver), receiver.capacity, receiver.counts.refused),
            SENDING.at(len(self._unsent), UNSENT_MAX, self._dropped),
        )

    def counters(self) -> dict[str, int]:
        """Return the diagnostic counters of the bus."""
        counts = self._transport.receiver.counts
        malformed = sum(tags.malformed for station in self._devices.values() for tags in station.fault_tags)
        fast = [packets.assembler for station in self._devices.values() for packets in station.fast_packets]
        return {
            "nodes": len(self._nodes.names),
            "long messages": counts.received,
            "incomplete long messages": counts.incomplete + sum(assembler.incomplete for assembler in fast),
            "unexpected answers": self._transport.sender.unexpected,
            "refused requests": self._requests.refused,
            "malformed fault messages": malformed,
        }


def _report(host: ProtocolHost, device: str, faults: Collection[Fault]) -> None:
    host.faults(device, faults, "")
