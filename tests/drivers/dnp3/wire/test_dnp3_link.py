"""Link frames: round trips of captures, noise, and exchanges between two link layers."""

from __future__ import annotations

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.dnp3.wire import link
from drivers.dnp3.wire.link import DATA_SIZE_MAX, DIR, FCB, FCV, FRAME_SIZE_MAX, PRM, Deframer, Frame
from drivers.dnp3.wire.link_layer import SEGMENTS_MAX, LinkLayer, LinkSettings
from drivers.dnp3.wire.terms import Primary, Secondary
from drivers.dnp3.wire.transport import SEQUENCE_MASK
from gateway.core.errors import LocalProtocolError
from tests.drivers.dnp3.octets import captured_frames, segments

S = 1_000_000_000
FRAMES = st.builds(
    Frame,
    st.integers(0, 255),
    st.integers(0, 0xFFFF),
    st.integers(0, 0xFFFF),
    st.binary(max_size=DATA_SIZE_MAX),
)


def parse_frames(data: bytes) -> list[Frame]:
    parsed: list[Frame] = []
    Deframer().feed(data, parsed)
    return parsed


def test_every_captured_frame_round_trips() -> None:
    spoiled = 0
    for segment in segments():
        frames = parse_frames(segment.payload)
        if frames:
            assert b"".join(map(link.encode, frames)) == segment.payload, segment[:3]
        spoiled += not frames
    assert (
        spoiled == 2
    )  # packets 19 and 21 of the capture `main` have a wrong checksum, as Wireshark confirms
    assert len(captured_frames()) > 150


@given(st.lists(st.binary(max_size=DATA_SIZE_MAX), min_size=1, max_size=9))
def test_encode_all_matches_encoding_each_frame(segments: list[bytes]) -> None:
    alone = [link.encode(Frame(PRM | 4, 1, 10, segment)) for segment in segments]
    assert link.encode_all(PRM | 4, 1, 10, segments) == alone


@given(st.lists(FRAMES, max_size=4), st.integers(1, 400))
def test_frames_in_chunks_of_any_size(frames: list[Frame], size: int) -> None:
    stream = b"".join(map(link.encode, frames))
    deframer, parsed = Deframer(), list[Frame]()
    for at in range(0, len(stream), size):
        deframer.feed(stream[at : at + size], parsed)
    assert parsed == frames
    assert not deframer.noise
    assert not deframer.has_partial_frame


@given(st.binary(max_size=400), FRAMES)
def test_frame_after_noise_is_found_once_the_line_is_idle(noise: bytes, frame: Frame) -> None:
    deframer, parsed = Deframer(), list[Frame]()
    deframer.feed(noise + link.encode(frame), parsed)
    deframer.discard_partial(parsed)
    assert parsed[-1] == frame
    assert not deframer.has_partial_frame


def test_any_single_bit_error_invalidates_a_frame() -> None:
    octets = link.encode(Frame(DIR | PRM | 4, 10, 1, bytes(range(40))))
    for bit in range(8 * len(octets)):
        spoiled = bytearray(octets)
        spoiled[bit // 8] ^= 1 << bit % 8
        deframer, parsed = Deframer(), list[Frame]()
        deframer.feed(bytes(spoiled), parsed)
        deframer.discard_partial(parsed)
        assert not parsed
        assert deframer.noise == len(octets)


def test_missing_octets_cost_only_one_frame() -> None:
    long, short = (link.encode(Frame(PRM | 4, 1, 10, bytes([size]) * size)) for size in (200, 40))
    deframer, parsed = Deframer(), list[Frame]()
    deframer.feed(long[:150] + short, parsed)
    assert not parsed  # the first frame may still be incomplete
    deframer.feed(short, parsed)
    assert [frame.data[0] for frame in parsed] == [40, 40]
    assert deframer.corrupt_frames == 1


def test_oversized_data_and_address_are_rejected() -> None:
    with pytest.raises(LocalProtocolError, match="251 octets"):
        link.encode(Frame(PRM | 4, 1, 10, bytes(251)))
    with pytest.raises(LocalProtocolError, match="link frame"):
        link.encode(Frame(PRM | 4, 1 << 16, 10))
    assert len(link.encode(Frame(PRM | 4, 1, 10, bytes(250)))) == FRAME_SIZE_MAX


def test_noise_takes_bounded_work_and_memory() -> None:
    dice = random.Random(1815)
    header = link.encode(Frame(PRM | 4, 1, 10, bytes(250)))[:10]
    for noise in (header * 2000, b"\x05\x64" * 10_000, b"\x05" * 20_000, dice.randbytes(20_000)):
        deframer, parsed = Deframer(), list[Frame]()
        deframer.feed(noise, parsed)
        assert not parsed
        assert deframer.noise > len(noise) - FRAME_SIZE_MAX


# --- two link layers ---------------------------------------------------------------------------------------


def pair(**values: object) -> tuple[LinkLayer, LinkLayer]:
    options = LinkSettings(**{"keep_alive_s": 0, **values})  # type: ignore[arg-type]  # each test names its own
    master = LinkLayer(options, from_master=True, local=1, remote=10)
    outstation = LinkLayer(options, from_master=False, local=10, remote=1)
    master.on_connect(0)
    outstation.on_connect(0)
    return master, outstation


def carry(sender: LinkLayer, receiver: LinkLayer, now_ns: int = 0) -> tuple[list[str], list[bytes]]:
    """Deliver pending frames; return their function names and the segments received."""
    names, received = [], []
    for octets in sender.to_send(now_ns):
        (frame,) = parse_frames(octets)
        kind = Primary if frame.control & PRM else Secondary
        count = f" {int(bool(frame.control & FCB))}" if frame.control & FCV else ""
        names.append(kind(frame.function).name + count)
        segment = receiver.receive(frame, now_ns)
        if segment is not None:
            received.append(segment)
    return names, received


def test_confirmed_data_resets_the_link_first_and_counts_frames() -> None:
    master, outstation = pair(confirmed=True)
    master.send(bytes(300))
    assert carry(master, outstation) == (["RESET_LINK"], [])
    assert carry(outstation, master) == (["ACK"], [])
    names, received = carry(master, outstation)
    assert (names, [len(segment) for segment in received]) == (["CONFIRMED_DATA 1"], [250])
    assert carry(master, outstation) == ([], [])  # one at a time
    carry(outstation, master)
    names, received = carry(master, outstation)
    assert (names, [len(segment) for segment in received]) == (["CONFIRMED_DATA 0"], [52])
    carry(outstation, master)
    assert master.deadline_ns() is None


def test_lost_ack_repeats_the_frame_but_delivers_data_once() -> None:
    master, outstation = pair(confirmed=True, timeout_s=1, retries=2)
    master.send(b"ab")
    carry(master, outstation)
    carry(outstation, master)
    assert len(carry(master, outstation)[1]) == 1
    assert outstation.to_send(0)  # the ACK is lost
    assert master.deadline_ns() == S
    master.on_deadline(S)
    assert carry(master, outstation, S) == (["CONFIRMED_DATA 1"], [])
    assert carry(outstation, master, S)[0] == ["ACK"]
    assert not master.failure
    assert master.deadline_ns() is None


def test_nacks_are_counted_per_frame() -> None:
    master, _ = pair(confirmed=True, retries=1)
    ack, nack = Frame(Secondary.ACK, 1, 10), Frame(Secondary.NACK, 1, 10)
    for responses in ([ack, nack, ack, ack], [nack, ack, ack], [nack, ack, ack]):
        master.send(b"ab")
        for response in responses:
            assert master.to_send(0)
            master.receive(response, 0)
    assert not master.failure
    assert master.deadline_ns() is None


def test_segment_numbers_continue_across_fragments() -> None:
    master, outstation = pair()
    for fragment in (bytes(300), b"ab", b"cd"):
        master.send(fragment)
    assert [segment[0] & SEQUENCE_MASK for segment in carry(master, outstation)[1]] == [0, 1, 2, 3]


def test_link_fails_after_retries_without_response() -> None:
    master, _ = pair(confirmed=True, timeout_s=1, retries=2)
    master.send(bytes(500))
    sent = []
    for second in range(4):
        master.on_deadline(second * S)
        sent += master.to_send(second * S)
    assert len(sent) == 3
    assert master.failure == "no response to reset link, sent 3 times"
    assert master.dropped == 3
    assert master.deadline_ns() is None


def test_nack_resets_the_link_and_repeated_nacks_fail_it() -> None:
    master, outstation = pair(confirmed=True, retries=1)
    master.send(b"ab")
    carry(master, outstation)
    carry(outstation, master)
    nack = Frame(Secondary.NACK, 1, 10)
    assert master.to_send(0)
    master.receive(nack, 0)
    assert carry(master, outstation)[0] == ["RESET_LINK"]
    carry(outstation, master)
    assert carry(master, outstation)[0] == ["CONFIRMED_DATA 1"]
    master.receive(nack, 0)
    assert master.failure == "data rejected 2 times"


def test_keep_alive_after_silence() -> None:
    master, outstation = pair(keep_alive_s=10, timeout_s=1, retries=0)
    master.send(b"ab")
    assert carry(master, outstation)[0] == ["UNCONFIRMED_DATA"]
    assert master.deadline_ns() == 10 * S
    master.on_deadline(10 * S)
    assert carry(master, outstation, 10 * S)[0] == ["REQUEST_STATUS"]
    assert carry(outstation, master, 10 * S)[0] == ["STATUS"]
    assert master.deadline_ns() == 20 * S
    master.on_deadline(20 * S)
    assert master.to_send(20 * S)
    master.on_deadline(21 * S)
    assert master.failure == "no response to request status, sent 1 times"
    assert master.deadline_ns() == 31 * S


def test_unexpected_frames_are_counted_and_answered_if_possible() -> None:
    master, outstation = pair()
    # link not reset: no response
    assert outstation.receive(Frame(DIR | PRM | FCV | 3, 10, 1, b"ab"), 0) is None
    assert outstation.receive(Frame(DIR | PRM | 1, 10, 1), 0) is None  # reset of the user process: obsolete
    assert carry(outstation, master)[0] == ["NOT_SUPPORTED"]
    assert (outstation.unexpected, master.unexpected) == (2, 1)
    outstation.receive(Frame(DIR | PRM | Primary.RESET_LINK, 10, 1), 0)
    outstation.receive(Frame(DIR | PRM | FCV | FCB | Primary.TEST_LINK, 10, 1), 0)
    assert carry(outstation, master)[0] == ["ACK", "ACK"]


def test_send_queue_is_bounded() -> None:
    master, _ = pair(confirmed=True)
    for _ in range(SEGMENTS_MAX + 5):
        master.send(b"ab")
    assert master.dropped == 5
    with pytest.raises(LocalProtocolError, match="timeout_s"):
        LinkSettings(timeout_s=0)


@settings(max_examples=50)
@given(st.integers(0, 10_000), st.booleans())
def test_confirmed_data_arrives_once_and_in_order_despite_loss(seed: int, both: bool) -> None:
    """With `both`, the outstation also sends data."""
    dice = random.Random(seed)
    master, outstation = pair(confirmed=True, timeout_s=1, retries=100)
    received: dict[int, list[bytes]] = {1: [], 10: []}
    for number in range(10):
        master.send(bytes([number]))
        if both:
            outstation.send(bytes([number]))
    for second in range(400):
        for sender, receiver in ((master, outstation), (outstation, master)) * 2:
            sender.on_deadline(second * S)
            for octets in sender.to_send(second * S):
                if dice.random() > 0.3:
                    segment = receiver.receive(parse_frames(octets)[0], second * S)
                    if segment is not None:
                        received[receiver.local].append(segment[1:])
    sent = [bytes([number]) for number in range(10)]
    assert received[10] == sent
    assert received[1] == (sent if both else [])
