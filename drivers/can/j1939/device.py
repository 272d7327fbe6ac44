"""A J1939 device at run time: its current address and the receivers of its messages."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from drivers.can.j1939.address import FaultMessage, IdentityPart
from drivers.can.j1939.fault_tags import FaultTags, Report
from drivers.can.j1939.identification import IDENTIFICATION, PGN_OF, REPORTED_AS, parse_identification
from drivers.can.j1939.plans import REQUEST_NS, DevicePlan, is_sent_on_request
from drivers.can.j1939.requests import Poll, Requests
from drivers.can.missing import MissingMessages, Timing, WatchedMessage
from drivers.can.protocol import Readings, Receive
from drivers.can.signals.framing import DiagnosticResponses, FastPackets, is_diagnostic
from drivers.can.signals.plan import MessagePlan
from drivers.can.signals.reading import MessageReader
from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.identifier import DM1, DM2
from drivers.can.wire.j1939.name import NamePattern, text
from drivers.can.wire.j1939.nodes import NodeTable
from gateway.core import quality as q
from gateway.core.formatting import first_few

FAULTS: Final[dict[FaultMessage, int]] = {"dm1": DM1, "dm2": DM2}
_FAULT_CYCLE_NS: Final = 1_000_000_000
"""The cycle time of DM1 while there are active faults (J1939-73 §5.7.1)."""
_RESPONSE_CYCLE_MIN_NS: Final = 1_000_000_000  # requests share the bus, so frequent ones may be late
_GUESSED_LAYOUT: Final = (
    "its fault codes use one of three old layouts, and version 3 is assumed, so their SPNs may be wrong: "
    "set spn_version to 1, 2 or 3, as its manual specifies"
)


class _Receiver(NamedTuple):
    """The callbacks for one message."""

    frame: Receive  # called with each frame of the PGN
    whole: Receive  # called with a message reassembled by a transport protocol
    plan: MessagePlan | None = None

    def accepts(self, destination: int) -> bool:
        """Return whether a frame to this address belongs to the message."""
        plan = self.plan
        if plan is None or destination == plan.destination:
            return True
        if plan.other_destinations:
            return plan.destination is None and destination not in plan.other_destinations
        return plan.destination is None


class J1939Device:
    """A J1939 device: its address and the receivers of its messages."""

    def __init__(
        self,
        plan: DevicePlan,
        readings: Readings,
        *,
        missing: MissingMessages,
        requests: Requests,
        report: Report | None,
        identified: Callable[[dict[str, str], str], None],
    ) -> None:
        """`report` is called with the device's active faults, and `identified` with its identification and
        any warning.
        """
        self.plan: Final = plan
        self.address: int | None = plan.model.source
        self.reason = ""  # why the address is unknown
        self._name: int | None = None  # the complete NAME, once the device has claimed an address
        self.readers: Final[list[MessageReader]] = []  # in the order of the plan's messages
        self.fast_packets: Final[list[FastPackets]] = []
        self._receivers: Final[dict[int, list[_Receiver]]] = {}  # by PGN
        self.polls: Final[list[Poll]] = []
        self.fault_tags: Final[list[FaultTags]] = []
        self._identity: Final[dict[str, str]] = {}
        self._warning = ""
        self._identified: Final = identified
        self._readings: Final = readings
        self._missing: Final = missing
        self._requests: Final = requests
        for message in plan.messages:
            self._add_message(message)
        self._add_faults(report)
        self._add_identity()

    def locate(self, nodes: NodeTable) -> bool:
        """Look up the device's current address by its NAME. Return whether the address changed."""
        if self.plan.model.name is None:
            return False
        pattern = self.plan.model.name
        if self._name is not None and self._name in nodes.names.values():
            pattern = NamePattern(self._name)  # keep to this node, even if others match the pattern
        address, self.reason = nodes.find(pattern)
        if address is not None:
            self._name = nodes.names.get(address, self._name)
        has_moved = address != self.address
        self.address = address
        return has_moved

    def mark_foreign_tags(self) -> None:
        """Make the tags bad that have no message of this device, and give the remedy as a warning."""
        if problems := [*self.plan.foreign.values()]:
            self._readings.mark(self.plan.foreign, q.BAD | q.CONFIG_FAULT)
            tags = first_few([self.plan.tags[column] for column in self.plan.foreign], 3)
            self._warning = f"{tags}: found {problems[0].found}, expected {problems[0].expected}"
            self._identified(self._identity, self._warning)

    def publish_node(self, nodes: NodeTable, time_ns: int) -> None:
        """Publish the device's NAME and address to its tags and its identification."""
        name = None if self.address is None else nodes.names.get(self.address)
        values = {"name": None if name is None else text(name), "address": self.address}
        if name is not None:
            self._update_identity({"name": text(name)})
        for column, address in self.plan.identity:
            if address.part in values and values[address.part] is not None:
                self._readings.accept((column,), (values[address.part],), q.GOOD, time_ns)

    def receivers(self, pgn: int, destination: int, *, is_whole: bool = False) -> list[Receive]:
        """Return the callbacks for a frame from the device, or for a reassembled message if `is_whole` is
        set.
        """
        receivers = [receiver for receiver in self._receivers.get(pgn, ()) if receiver.accepts(destination)]
        return [receiver.whole if is_whole else receiver.frame for receiver in receivers]

    def needs_each(self, pgn: int) -> bool:
        """Return whether every frame with this PGN is needed, not only the latest."""
        if any(receiver.frame is not receiver.whole for receiver in self._receivers.get(pgn, ())):
            return True
        return any(reader.needs_each for reader in self.readers if reader.message.pgn == pgn)

    def last_message(self, tag: str) -> bytes | None:
        """Return the data of the last frame that contained the tag's signal, or None."""
        for plan, reader in zip(self.plan.messages, self.readers, strict=True):
            signal = plan.signals.get(tag)
            if signal is not None:
                return reader.last_data(signal)
        return None

    def _add(self, pgn: int, receive: Receive) -> None:
        self._receivers.setdefault(pgn, []).append(_Receiver(receive, receive))

    def _add_message(self, plan: MessagePlan) -> None:
        columns, pgn, timing = [tag.column for tag in plan.tags], plan.message.pgn, plan.timing
        is_on_request = not timing.cycle_ns and not plan.writable and is_sent_on_request(plan.message)
        every_ns = self._request_ns(columns) or (REQUEST_NS if is_on_request else 0)
        reader = MessageReader(
            self.plan.name,
            plan.message,
            plan.tags,
            self._readings,
            self._missing,
            timing=_polled_timing(every_ns) if every_ns and not timing.is_on_change else timing,
            protection=None if plan.protection is None else plan.protection.make(),
        )
        self.readers.append(reader)
        frame = reassembled = reader.receive
        if every_ns:
            frame = reassembled = _with_poll_update(
                self._poll(pgn, columns, every_ns, reader.suspend), reassembled
            )
        if plan.is_fast_packet:
            self.fast_packets.append(FastPackets(reassembled))
            frame = self.fast_packets[-1].receive
        elif is_diagnostic(plan.message):
            frame = DiagnosticResponses(plan.tags, self._readings, reassembled).receive
        self._receivers.setdefault(pgn, []).append(_Receiver(frame, reassembled, plan))

    def _add_faults(self, report: Report | None) -> None:
        for name, pgn in FAULTS.items():
            tags = [(column, address) for column, address in self.plan.faults if address.message == name]
            if not tags:
                continue
            columns = [column for column, address in tags if address.part != "change"]
            every_ns = self._request_ns([column for column, _ in tags]) or (REQUEST_NS if pgn == DM2 else 0)
            usual = _polled_timing(every_ns) if every_ns else Timing()
            watch = partial(self._missing.watch, self.plan.name, self._readings, columns)
            fault_tags = FaultTags(
                tags,
                self._readings,
                with_faults=watch(Timing(cycle_ns=_FAULT_CYCLE_NS) if pgn == DM1 else usual),
                without_faults=watch(usual),
                text_columns=self.plan.fault_texts,
                old_version=self.plan.model.spn_version,
                report=report if pgn == DM1 else None,
                on_old_code=self._warn_of_guessed_layout,
            )
            self.fault_tags.append(fault_tags)
            if every_ns:
                poll = self._poll(pgn, columns, every_ns, fault_tags.suspend)
                self._add(pgn, _with_poll_update(poll, fault_tags.receive))
            else:
                self._add(pgn, fault_tags.receive)

    def _add_identity(self) -> None:
        """Add receivers for the identification messages, and poll those that have tags."""
        for pgn in IDENTIFICATION:
            tags = [
                (column, address.part)
                for column, address in self.plan.identity
                if PGN_OF.get(address.part) == pgn
            ]
            receive = self._identity_receiver(pgn, tags)
            if tags:
                columns = [column for column, _ in tags]
                every_ns = self._request_ns(columns)
                timing = _polled_timing(every_ns) if every_ns else Timing(is_on_change=True)
                watched = self._missing.watch(self.plan.name, self._readings, columns, timing)
                poll = self._poll(pgn, columns, every_ns or REQUEST_NS, watched.suspend, is_once=not every_ns)
                receive = _with_poll_update(poll, _with_watch_update(watched, receive))
            self._add(pgn, receive)

    def _identity_receiver(self, pgn: int, tags: Sequence[tuple[int, IdentityPart]]) -> Receive:
        columns = [column for column, _ in tags]

        def receive(frame: Frame) -> None:
            parts = parse_identification(pgn, frame[1])
            self._update_identity({REPORTED_AS[part]: text for part, text in parts.items()})
            if columns:
                values = [parts.get(part) for _, part in tags]
                quality = [q.BAD | q.INVALID if value is None else q.GOOD for value in values]
                self._readings.accept(columns, values, quality, frame[2])

        return receive

    def _update_identity(self, fields: dict[str, str]) -> None:
        before = dict(self._identity)
        self._identity.update(fields)
        if self._identity != before:
            self._identified(self._identity, self._warning)

    def _warn_of_guessed_layout(self) -> None:
        if not self._warning and "spn_version" not in self.plan.model.model_fields_set:
            self._warning = _GUESSED_LAYOUT
            self._identified(self._identity, self._warning)

    def _request_ns(self, columns: Sequence[int]) -> int:
        return min(
            (self.plan.request_ns[column] for column in columns if column in self.plan.request_ns), default=0
        )

    def _poll(
        self,
        pgn: int,
        columns: Sequence[int],
        every_ns: int,
        suspend: Callable[[], None],
        *,
        is_once: bool = False,
    ) -> Poll:
        """Request a message periodically.

        `suspend` is called to stop expecting it if the device rejects the request.
        """

        def on_rejected() -> None:
            suspend()
            self._readings.mark(columns, q.BAD | q.NO_SUCH_ADDRESS)

        poll = Poll(
            pgn=pgn, every_ns=every_ns, address=lambda: self.address, refused=on_rejected, is_once=is_once
        )
        self._requests.add(poll)
        self.polls.append(poll)
        return poll


def _polled_timing(every_ns: int) -> Timing:
    """Return the timing of a message that is requested at this interval."""
    return Timing(cycle_ns=max(every_ns, _RESPONSE_CYCLE_MIN_NS), is_optional=True)


def _with_watch_update(watched: WatchedMessage, receive: Receive) -> Receive:
    def receive_watched(frame: Frame) -> None:
        watched.data = frame[1]
        receive(frame)

    return receive_watched


def _with_poll_update(poll: Poll, receive: Callable[[Frame], None]) -> Receive:
    def receive_response(frame: Frame) -> None:
        poll.mark_received()
        receive(frame)

    return receive_response
