"""One wire and all who talk over it: addresses, turns, broadcasts, noise."""

from __future__ import annotations

import pytest

from drivers.dnp3.wire import link, requests
from drivers.dnp3.wire.channel import Channel, ChannelSettings, Session, StationEvent
from drivers.dnp3.wire.describe import describe_frame
from drivers.dnp3.wire.events import Answered, Asked, Failed, Unreachable
from drivers.dnp3.wire.fragment import Fragment, encode
from drivers.dnp3.wire.link import DIR, PRM, Deframer, Frame
from drivers.dnp3.wire.link_layer import LinkSettings
from drivers.dnp3.wire.master import MasterSession, MasterSettings
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.outstation_settings import OutstationSettings
from drivers.dnp3.wire.terms import Broadcast, Function
from drivers.dnp3.wire.transport import segments
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from tests.drivers.dnp3.plant import Plant

S = 1_000_000_000
QUIET = OutstationSettings(unsolicited=False)


def outstation() -> OutstationSession:
    return OutstationSession(Plant(g1=2), QUIET)


def carry(sender: Channel, receiver: Channel, now_ns: int = 0) -> tuple[list[str], list[StationEvent]]:
    """What goes over the wire, and what it makes the other side say."""
    octets = b"".join(sender.to_send(now_ns))
    frames: list[Frame] = []
    Deframer().feed(octets, frames)
    return [describe_frame(frame) for frame in frames], receiver.receive(octets, now_ns)


def test_on_a_shared_line_each_outstation_is_asked_in_its_turn() -> None:
    ours, theirs = Channel(ChannelSettings(is_shared=True)), Channel()
    masters = {address: MasterSession(MasterSettings(response_s=2)) for address in (10, 11, 12)}
    for address, master in masters.items():
        ours.join(master, local=1, remote=address, now_ns=0)
        if address != 11:  # this one is dead
            theirs.join(outstation(), local=address, remote=1, now_ns=0)
    ours.connected(0)
    theirs.connected(0)
    for master in masters.values():
        for token in range(2):
            master.ask(requests.events(), token=token)
    asked, now = [], 0
    while any(master.is_busy or master.capacity() < 64 for master in masters.values()):
        frames, _ = carry(ours, theirs, now)
        asked += [int(frame.split()[3].rstrip(",")) for frame in frames]
        assert len(frames) <= 1
        _, told = carry(theirs, ours, now)
        if not told:
            now = ours.deadline_ns() or now
            told = ours.on_deadline(now)
            assert [type(one.event) for one in told] in ([], [Failed])
    assert asked == [10, 11, 12, 10, 11, 12]
    assert now == 4 * S


def test_a_station_that_nobody_joined_may_be_taken_in() -> None:
    strangers: list[tuple[int, int]] = []

    def stranger(local: int, remote: int) -> Session | None:
        strangers.append((local, remote))
        return outstation() if remote == 1 else None

    theirs = Channel(stranger=stranger)
    theirs.connected(0)
    for remote in (1, 2):
        ours, master = Channel(), MasterSession()
        ours.join(master, local=remote, remote=10, now_ns=0)
        ours.connected(0)
        master.ask(requests.events(), token="a")
        carry(ours, theirs)
        told = [type(one.event) for one in carry(theirs, ours)[1]]
        assert (Answered in told) == (remote == 1)
    assert strangers == [(10, 1), (10, 2)]
    assert theirs.misdirected == 1


def test_frames_for_others_and_from_the_wrong_side_are_ignored() -> None:
    theirs = Channel()
    session = outstation()
    theirs.join(session, local=10, remote=1, now_ns=0)
    theirs.connected(0)
    read = segments(encode(Fragment(Function.READ, 0)), 0)[0]
    for control, destination, source in ((0xC4, 11, 1), (0xC4, 10, 2), (0x44, 10, 1), (0xC4, 0xFFFC, 1)):
        assert theirs.receive(link.encode(Frame(control, destination, source, read)), 0) == []
        assert theirs.to_send(0) == []
    assert theirs.misdirected == 4


def test_the_self_address_is_answered_with_the_real_one_where_that_is_wanted() -> None:
    theirs = Channel(ChannelSettings(answers_self_address=True))
    theirs.join(outstation(), local=10, remote=1, now_ns=0)
    theirs.connected(0)
    theirs.receive(link.encode(Frame(DIR | PRM | 9, 0xFFFC, 1)), 0)
    (octets,) = theirs.to_send(0)
    assert octets == link.encode(Frame(11, 1, 10))


def test_a_broadcast_reaches_every_outstation_and_nobody_answers() -> None:
    theirs = Channel()
    sessions = [outstation() for _ in range(3)]
    for address, session in enumerate(sessions, 10):
        theirs.join(session, local=address, remote=1, now_ns=0)
    theirs.connected(0)
    latch = bytes.fromhex("c0 06 0c 01 17 01 03 03 01 64 00 00 00 64 00 00 00 00")
    frame = Frame(DIR | PRM | 4, Broadcast.NO_CONFIRM, 1, segments(latch, 0)[0])
    told = theirs.receive(link.encode(frame), 0)
    assert [one.session for one in told] == sessions
    assert all(isinstance(one.event, Asked) for one in told)
    assert theirs.to_send(0) == []


def test_whoever_speaks_something_else_is_told_from_noise() -> None:
    channel = Channel(ChannelSettings(noise_max=1000))
    channel.connected(0)
    request = b"GET / HTTP/1.1\r\n"
    for _ in range(1000 // len(request)):
        channel.receive(request, 0)
    with pytest.raises(RemoteProtocolError, match="found 1008 octets without a link frame, expected DNP3"):
        channel.receive(request, 0)
    line = Channel(ChannelSettings(noise_max=0))
    line.connected(0)
    assert line.receive(bytes(100_000), 0) == []


def test_the_end_of_a_frame_that_never_comes() -> None:
    theirs = Channel(ChannelSettings(gap_s=1))
    theirs.join(outstation(), local=10, remote=1, now_ns=0)
    theirs.connected(0)
    long = link.encode(Frame(DIR | PRM | 4, 10, 1, bytes(200)))
    ask = link.encode(Frame(DIR | PRM | 9, 10, 1))
    assert theirs.receive(long[:50] + ask, 0) == []
    assert theirs.to_send(0) == []
    assert theirs.deadline_ns() == S
    theirs.on_deadline(S)
    assert len(theirs.to_send(S)) == 1


def test_half_a_frame_ends_with_its_link() -> None:
    ours, theirs, master = Channel(), Channel(), MasterSession()
    ours.join(master, local=1, remote=10, now_ns=0)
    theirs.join(outstation(), local=10, remote=1, now_ns=0)
    for token in "ab":
        ours.connected(0)
        theirs.connected(0)
        master.ask(requests.events(), token=token)
        (frame,) = ours.to_send(0)
        theirs.receive(frame[:15] if token == "a" else frame, 0)
        assert len(theirs.to_send(0)) == (token == "b")
        ours.lost(0)
        theirs.lost(0)


def test_an_outstation_that_is_gone_is_told_by_its_link_layer() -> None:
    ours, master = Channel(), MasterSession()
    link_settings = LinkSettings(keep_alive_s=10, timeout_s=1, retries=1)
    ours.join(master, local=1, remote=10, now_ns=0, link=link_settings)
    ours.connected(0)
    told: list[StationEvent] = []
    for second in range(15):
        told += ours.on_deadline(second * S)
        ours.to_send(second * S)
    assert told == [StationEvent(master, Unreachable("no answer to request status, sent 2 times"))]


def test_joining_and_leaving() -> None:
    channel, master = Channel(), MasterSession()
    for local, remote in ((65_520, 1), (1, -1)):
        with pytest.raises(LocalProtocolError, match="expected 0 to 65519"):
            channel.join(master, local=local, remote=remote, now_ns=0)
    channel.join(master, local=1, remote=10, now_ns=0)
    with pytest.raises(LocalProtocolError, match="found them taken"):
        channel.join(MasterSession(), local=1, remote=10, now_ns=0)
    channel.connected(0)
    late = MasterSession()
    channel.join(late, local=1, remote=11, now_ns=0)
    late.ask(requests.events(), token="a")
    assert channel.leave(late, 0) == [StationEvent(late, Failed("a", sent=False, reason="the link was lost"))]
    assert channel.leave(late, 0) == []
    master.ask(requests.events(), token="b")
    assert len(channel.lost(0)) == 1
    assert not channel.lost(0)
    assert not channel.to_send(0)
    assert not channel.on_deadline(0)
    assert channel.deadline_ns() is None
    with pytest.raises(LocalProtocolError, match="gap_s"):
        ChannelSettings(gap_s=0)


def test_frames_in_words_while_somebody_looks() -> None:
    ours, theirs, master = Channel(), Channel(), MasterSession()
    ours.join(master, local=1, remote=10, now_ns=0)
    theirs.join(outstation(), local=10, remote=1, now_ns=0)
    ours.connected(0)
    theirs.connected(0)
    ours.frames.watch(0, S)
    master.ask(requests.events(1), token="a")
    carry(ours, theirs)
    carry(theirs, ours)
    said = [f"{frame.way} {frame.text}" for frame in ours.frames.read(0)[0]]
    assert said == [
        "sent READ 0: class 1",
        "sent link: master 1 to 10, unconfirmed data; segment 0 FIR FIN of 5 octets",
        "received link: outstation 10 to 1, unconfirmed data; segment 0 FIR FIN of 4 octets",
        "received RESPONSE 0, DEVICE_RESTART",
    ]
