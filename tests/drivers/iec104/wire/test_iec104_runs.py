"""Merging consecutive report frames changes only the number of events."""

from __future__ import annotations

from typing import NamedTuple

from hypothesis import example, given
from hypothesis import strategies as st

from drivers.iec104.wire import apci
from drivers.iec104.wire.asdu import Asdu, Codec, Sizes
from drivers.iec104.wire.events import Received
from drivers.iec104.wire.session import Role, Session, State
from drivers.iec104.wire.settings import Acknowledgement, Settings
from drivers.iec104.wire.terms import Function
from gateway.core.errors import RemoteProtocolError

SIZES = (Sizes(), Sizes(cause=1, common_address=1, object_address=2, asdu=60))
ADDRESS = st.sampled_from([1, 2, 7, 0xFFF0])


class Sent(NamedTuple):
    """A frame from the station, with optional defects."""

    kind: str  # float, timed, row (SQ = 1), command, raw, S, STOPDT con
    count: int
    address: int
    skips: int = 0  # sequence numbers skipped before this frame
    receive: int = 0  # N(R); nothing was sent, so that anything but 0 is wrong
    cut: int = 0  # octets removed from the end of the ASDU


FRAMES = st.builds(
    Sent,
    st.sampled_from(["float", "float", "float", "timed", "row", "command", "raw", "S"]),
    st.integers(1, 3),
    ADDRESS,
    st.sampled_from([0] * 30 + [1]),
    st.sampled_from([0] * 30 + [3]),
    st.sampled_from([0] * 30 + [1, 4]),
)


def asdu_of(frame: Sent) -> Asdu:
    addresses = tuple(range(frame.address, frame.address + frame.count))
    rest = (0,) * frame.count
    if frame.kind == "timed":
        return Asdu(30, 3, 1, addresses, (rest, (bytes(7),) * frame.count))
    if frame.kind == "command":
        return Asdu(45, 7, 1, addresses, (rest,))
    if frame.kind == "raw":
        return Asdu(200, 3, 1, raw=bytes(frame.count), count=frame.count)
    values = tuple(address / 2 for address in addresses)
    return Asdu(13, 3, 1, addresses, (values, rest), sequence=frame.kind == "row")


def stream_of(frames: list[Sent], codec: Codec, first: int) -> bytes:
    number, stream = first, b""
    for frame in frames:
        if frame.kind == "S":
            stream += apci.s_frame(frame.receive)
            continue
        number += frame.skips
        octets = codec.encode(asdu_of(frame))
        stream += apci.i_frame(number % 32768, frame.receive, octets[: len(octets) - frame.cut])
        number += 1
    return stream


def run_session(
    data: list[bytes], codec: Codec, first: int, *, gathers: bool
) -> tuple[list[object], object, list[bytes]]:
    """Feed `data` to a session; return the objects, the error with state and counts, and the frames sent."""
    settings = Settings(acknowledgement=Acknowledgement.ON_RECEIPT)
    session = Session(Role.CONTROLLING, settings, codec, gathers=gathers)
    session.on_connect(0)
    session.start()
    session.to_send(0)
    session.receive(apci.u_frame(Function.STARTDT_CON), 0)
    for number in range(first):
        session.receive(apci.i_frame(number, 0, codec.encode(Asdu(100, 7, 1, (0,), ((20,),)))), 0)
    session.to_send(0)
    objects: list[object] = []
    error, events = "", []
    for chunk in data:
        try:
            events += session.receive(chunk, 1)
        except RemoteProtocolError as raised:
            error = str(raised)
            break
    state, counters = session.state, session.counters
    sent = session.to_send(1)
    if error:
        events += session.lost(2)[:-1]
    for event in events:
        assert isinstance(event, Received)
        asdu = event.asdu
        rows = zip(asdu.addresses, *asdu.columns, strict=True) if asdu.raw is None else [asdu.raw]
        objects += [(asdu.type_id, asdu.cause, asdu.common_address, row) for row in rows]
    last = events[-1].number if events and isinstance(events[-1], Received) else 0
    return objects, (error, state, last, counters.i_received, counters.violations), sent


@given(st.lists(FRAMES, max_size=20), st.sampled_from(SIZES), st.integers(0, 9), st.integers(1, 99))
@example([Sent("float", 1, 1)] * 9 + [Sent("float", 1, 1, cut=4)] * 2, SIZES[0], 0, 0)
@example([Sent("float", 1, 1)] * 5 + [Sent("float", 1, 1, skips=1)] + [Sent("float", 1, 1)], SIZES[0], 0, 0)
@example([Sent("float", 1, 1)] * 3 + [Sent("float", 1, 1, receive=3)], SIZES[0], 0, 1)
def test_merged_reports_give_the_same_objects(frames: list[Sent], sizes: Sizes, first: int, cut: int) -> None:
    codec = Codec(sizes)
    stream = stream_of(frames, codec, first)
    chunks = [stream[:cut], stream[cut:]]
    assert run_session(chunks, codec, first, gathers=True) == run_session(chunks, codec, first, gathers=False)


def test_reports_of_one_kind_are_one_event() -> None:
    codec = Codec()
    kinds = [Sent("float", 1, 1)] * 12 + [Sent("timed", 1, 1)] * 2 + [Sent("command", 1, 1)] * 2
    session = Session(Role.CONTROLLING, codec=codec, gathers=True)
    session.on_connect(0)
    session.start()
    session.to_send(0)
    session.receive(apci.u_frame(Function.STARTDT_CON), 0)
    events = session.receive(stream_of(kinds, codec, 0), 0)
    summary = [(event.number, len(event.asdu.addresses)) for event in events if isinstance(event, Received)]
    assert summary == [(12, 12), (14, 2), (15, 1), (16, 1)]  # commands are not merged
    assert session.state is State.STARTED


def test_sequence_numbers_may_wrap_within_a_merged_run() -> None:
    session = Session(Role.CONTROLLING, gathers=True)
    session.on_connect(0)
    session.start()
    session.to_send(0)
    session.receive(apci.u_frame(Function.STARTDT_CON), 0)
    codec, count = session.codec, 0
    for first in range(0, 33_000, 100):
        data = b"".join(
            apci.i_frame(number % 32_768, 0, codec.encode(asdu_of(Sent("float", 1, 1))))
            for number in range(first, first + 100)
        )
        events = session.receive(data, 0)
        session.to_send(0)
        count += sum(len(event.asdu.addresses) for event in events if isinstance(event, Received))
    assert count == 33_000
