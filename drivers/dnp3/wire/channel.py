"""Multiplexes the stations on one byte stream or socket pair, turning received octets into session events."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

import msgspec

from drivers.dnp3.wire.describe import describe_log_entry
from drivers.dnp3.wire.events import Event, Unreachable
from drivers.dnp3.wire.link import DIR, PRM, Deframer, Frame, encode
from drivers.dnp3.wire.link_layer import LinkLayer, LinkSettings
from drivers.dnp3.wire.master import MasterSession
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.terms import ADDRESS_MAX, BROADCASTS, SELF_ADDRESS, Broadcast, Primary
from drivers.dnp3.wire.transport import Reassembler
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.core.frames import FrameLog
from gateway.core.session import Address

STATIONS_MAX: Final = 1000  # on one channel

Session: TypeAlias = MasterSession | OutstationSession
SessionFactory: TypeAlias = Callable[[int, int], Session | None]
"""A callback that returns the session for an unknown (local address, remote address) pair, or None to ignore
it.
"""


class ChannelSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of a channel. Raises LocalProtocolError for values that are out of range."""

    is_shared: bool = False  # multidrop line: one request at a time across all outstations
    gap_s: float = 1.0  # an incomplete frame is dropped after this idle time
    noise_max: int = 65_536  # octets without a frame before the peer counts as not DNP3; 0: no limit
    fragment_size_max: int = 2048  # larger received fragments are dropped
    answers_self_address: bool = False  # local outstations also accept requests to 0xFFFC
    link: LinkSettings = LinkSettings()  # default for stations that join without link settings

    def __post_init__(self) -> None:
        for name, value, low, high in (
            ("gap_s", self.gap_s, 0.001, 60), ("noise_max", self.noise_max, 0, 1 << 40),
            ("fragment_size_max", self.fragment_size_max, 249, 1 << 20),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"channel {name}: found {value}, expected {low} to {high}")


class StationEvent(NamedTuple):
    """An event and the session that produced it."""

    session: Session
    event: Event


class _Station:
    """The session and link layer of one local station with its peer."""

    def __init__(self, session: Session, layer: LinkLayer, fragment_size_max: int) -> None:
        self.session: Final = session
        self.layer: Final = layer
        self.reassembler: Final = Reassembler(fragment_size_max)
        # broadcasts may be interleaved with other segments
        self.broadcasts: Final = Reassembler(fragment_size_max)


class Channel:
    """The `gateway.core.session.Session` for one connection. Use `join` to add station sessions.

    The output of one station stays together. Each item is one frame and fits in one datagram.
    """

    def __init__(
        self,
        settings: ChannelSettings | None = None,
        session_for_unknown: SessionFactory | None = None,
        *,
        frames: FrameLog | None = None,
    ) -> None:
        """`frames` is a log to share between channels.

        It must be created with `describe.describe_log_entry`.
        """
        self.settings: Final = settings or ChannelSettings()
        self.frames: Final = frames or FrameLog(describe_log_entry)
        self.misdirected = 0  # total valid frames for unknown address pairs
        self.addressed = 0  # total valid frames for joined sessions
        self._session_for_unknown: Final = session_for_unknown
        # by (is master, local, remote); at most STATIONS_MAX
        self._stations: dict[tuple[bool, int, int], _Station] = {}
        self._deframer = Deframer()
        self._calls: list[bytes] = []  # at most one per `call`
        self._is_up = False
        self._active_station: _Station | None = None  # the station with a request in flight on a shared line
        self._last_received_ns = 0

    @property
    def last_received_ns(self) -> int:
        """The time at which octets were last received, or at which the connection opened."""
        return self._last_received_ns

    @property
    def is_receiving(self) -> bool:
        """Whether a frame has been partly received."""
        return self._deframer.has_partial_frame

    # --- stations ------------------------------------------------------------------------------------------

    def join(
        self, session: Session, *, local: int, remote: int, now_ns: int, link: LinkSettings | None = None
    ) -> None:
        """Add a session that uses the addresses `local` and `remote`, both 0 to 65519.

        Raises LocalProtocolError if an address is out of range, the pair is in use, or the session is already
        connected.
        """
        for name, address in (("local", local), ("remote", remote)):
            if not 0 <= address <= ADDRESS_MAX:
                raise LocalProtocolError(f"{name} address: found {address}, expected 0 to {ADDRESS_MAX}")
        is_master = isinstance(session, MasterSession)
        key = (is_master, local, remote)
        if key in self._stations or len(self._stations) >= STATIONS_MAX:
            raise LocalProtocolError(f"addresses {local} and {remote}: already in use, or too many stations")
        layer = LinkLayer(link or self.settings.link, from_master=is_master, local=local, remote=remote)
        if self._is_up:
            session.on_connect(now_ns)
            layer.on_connect(now_ns)
        self._stations[key] = _Station(session, layer, self.settings.fragment_size_max)

    def leave(self, session: Session, now_ns: int) -> list[StationEvent]:
        """Remove a session and return its events, as if the connection were lost for it alone."""
        for key, station in list(self._stations.items()):
            if station.session is session:
                del self._stations[key]
                if self._active_station is station:
                    self._active_station = None
                return [StationEvent(session, event) for event in session.lost(now_ns)] if self._is_up else []
        return []

    def call(self, *, local: int, remote: int) -> None:
        """Send a link status request to a master that has not joined.

        Its response goes to the `session_for_unknown` callback.

        Some masters send nothing on a new connection until their outstation does.
        """
        self._calls.append(encode(Frame(PRM | Primary.REQUEST_STATUS, remote, local)))

    # --- Session interface ---------------------------------------------------------------------------------

    def on_connect(self, now_ns: int) -> None:
        """Start all stations after the connection has opened."""
        self._is_up = True
        self._deframer = Deframer()
        self._last_received_ns = now_ns
        for station in self._stations.values():
            station.session.on_connect(now_ns)
            station.layer.on_connect(now_ns)

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[StationEvent]:  # noqa: ARG002
        """Process received octets, skipping noise.

        Raises RemoteProtocolError after too much noise without a frame.
        """
        frames: list[Frame] = []
        self._last_received_ns = now_ns
        self._deframer.feed(data, frames)
        events = self._dispatch_frames(frames, now_ns)
        noise, limit = self._deframer.noise_since_frame, self.settings.noise_max
        if limit and noise > limit:
            raise RemoteProtocolError(f"found {noise} octets without a link frame, expected DNP3")
        return events

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the frames to send now."""
        if not self._is_up:
            return []
        if self._active_station is not None and not _is_busy(self._active_station.session):
            key = next(key for key, candidate in self._stations.items() if candidate is self._active_station)
            self._stations[key] = self._stations.pop(key)  # round robin: the others go first next time
            self._active_station = None
        out, self._calls = self._calls, []
        for station in self._stations.values():
            session = station.session
            if isinstance(session, MasterSession):
                if session.must_drop_frames:
                    session.must_drop_frames = False
                    station.layer.drop_data()
                may_ask = not self.settings.is_shared or self._active_station in (None, station)
                fragments = session.to_send(now_ns, may_ask=may_ask)
                if self.settings.is_shared and session.is_busy:
                    self._active_station = station
            else:
                fragments = session.to_send(now_ns)
            for fragment in fragments:
                station.layer.send(fragment)
                if self.frames.until_ns:
                    self.frames.add(now_ns, "sent", None, fragment)
            frames = station.layer.to_send(now_ns)
            if isinstance(session, MasterSession):
                session.has_frames_to_confirm = station.layer.has_unconfirmed_data
            if self.frames.until_ns:
                for octets in frames:
                    self.frames.add(now_ns, "sent", octets, b"")
            out += frames
        return out

    def lost(self, now_ns: int) -> list[StationEvent]:
        """Stop all stations after the connection was lost, and return their events."""
        if not self._is_up:
            return []
        self._is_up = False
        self._active_station = None
        return [
            StationEvent(candidate.session, event)
            for candidate in self._stations.values()
            for event in candidate.session.lost(now_ns)
        ]

    def deadline_ns(self) -> int | None:
        """Return the earliest deadline of any station or of an incomplete frame."""
        if not self._is_up:
            return None
        deadlines = (
            [self._last_received_ns + int(self.settings.gap_s * NS_PER_S)]
            if self._deframer.has_partial_frame
            else []
        )
        layers = [layer for station in self._stations.values() for layer in (station.session, station.layer)]
        due = [layer.deadline_ns() for layer in layers]
        return min([*deadlines, *(due_ns for due_ns in due if due_ns is not None)], default=None)

    def on_deadline(self, now_ns: int) -> list[StationEvent]:
        """Run all timers that are due. Call `to_send` afterwards."""
        if not self._is_up:
            return []
        events: list[StationEvent] = []
        if self._deframer.has_partial_frame and now_ns >= self._last_received_ns + int(
            self.settings.gap_s * NS_PER_S
        ):
            frames: list[Frame] = []
            self._deframer.discard_partial(frames)
            events += self._dispatch_frames(frames, now_ns)
        for station in list(self._stations.values()):
            due_ns = station.session.deadline_ns()
            if due_ns is not None and now_ns >= due_ns:
                events += [
                    StationEvent(station.session, event) for event in station.session.on_deadline(now_ns)
                ]
            station.layer.on_deadline(now_ns)
            if station.layer.failure:
                events.append(StationEvent(station.session, Unreachable(station.layer.failure)))
                station.layer.failure = ""
        return events

    # --- helpers -----------------------------------------------------------------------------------------

    def _dispatch_frames(self, frames: list[Frame], now_ns: int) -> list[StationEvent]:
        events: list[StationEvent] = []
        for frame in frames:
            if self.frames.until_ns:
                self.frames.add(now_ns, "received", frame, b"")
            from_master = bool(frame.control & DIR)
            broadcast = BROADCASTS.get(frame.destination) if from_master else None
            if broadcast is not None:
                for station in list(self._stations.values()):
                    if station.layer.remote == frame.source and isinstance(
                        station.session, OutstationSession
                    ):
                        self._deliver_fragment(
                            station, station.broadcasts.feed(frame.data), broadcast, now_ns, events
                        )
                continue
            target = self._find(frame, now_ns, from_master=from_master)
            if target is None:
                self.misdirected += 1
                continue
            self.addressed += 1
            segment = target.layer.receive(frame, now_ns)
            if segment:
                self._deliver_fragment(target, target.reassembler.feed(segment), None, now_ns, events)
            if target.layer.failure:
                events.append(StationEvent(target.session, Unreachable(target.layer.failure)))
                target.layer.failure = ""
        return events

    def _find(self, frame: Frame, now_ns: int, *, from_master: bool) -> _Station | None:
        local = frame.destination
        if local == SELF_ADDRESS and from_master and self.settings.answers_self_address:
            outstations = [
                candidate
                for candidate in self._stations.values()
                if isinstance(candidate.session, OutstationSession)
            ]
            return next(
                (candidate for candidate in outstations if candidate.layer.remote == frame.source), None
            )
        key = (not from_master, local, frame.source)
        station = self._stations.get(key)
        if (
            station is None
            and self._session_for_unknown is not None
            and max(local, frame.source) <= ADDRESS_MAX
        ):
            session = self._session_for_unknown(local, frame.source)
            if session is not None and isinstance(session, MasterSession) != from_master:
                self.join(session, local=local, remote=frame.source, now_ns=now_ns)
                station = self._stations[key]
        return station

    def _deliver_fragment(
        self,
        station: _Station,
        fragment: bytes | None,
        broadcast: Broadcast | None,
        now_ns: int,
        events: list[StationEvent],
    ) -> None:
        if fragment is None:
            return
        if self.frames.until_ns:
            self.frames.add(now_ns, "received", None, fragment)
        session = station.session
        events += [StationEvent(session, event) for event in session.receive(fragment, now_ns, broadcast)]


def _is_busy(session: Session) -> bool:
    return isinstance(session, MasterSession) and session.is_busy
