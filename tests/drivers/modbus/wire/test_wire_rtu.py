"""RTU framing: published frames, the length of every function, noise, and arbitrary bytes."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.wire import crc, pdu, rtu, sieve
from drivers.modbus.wire.client import Counters
from drivers.modbus.wire.pdu import Table
from drivers.modbus.wire.rtu import Frame, FrameKinds, Framer
from tests.drivers.modbus.line_frames import ANSWERS, FRAMES, REQUESTS, SLAVE, cuts


def decode_chunks(
    chunks: list[bytes], direction: FrameKinds = FrameKinds.ALL, *, silent: bool = False, **more: Any
) -> tuple[list[Frame], Counters]:
    counters, frames = Counters(), list[Frame]()
    framer = Framer(direction, counters, **more)
    for chunk in chunks:
        framer.feed(chunk, frames)
        assert framer.buffered < rtu.ADU_SIZE_MAX
    if silent:
        framer.on_idle_timeout(frames)
        assert framer.buffered == 0
    return frames, counters


def test_the_published_checksums() -> None:
    for text, sent, _ in REQUESTS + [(text, sent, "") for text, sent in ANSWERS]:
        body = bytes((SLAVE,)) + bytes.fromhex(text)
        assert crc.with_crc(body)[-2:].hex().upper() == sent
        assert rtu.encode(SLAVE, bytes.fromhex(text)) == body + bytes.fromhex(sent)


def test_the_checksum_of_the_specification() -> None:
    # Serial Line V1.02 §6.2.2 as manuals repeat it: the CRC of 02 07 is 1241 hex, 41 sent first.
    assert crc.crc16(b"\x02\x07", 0, 2) == 0x1241
    assert crc.with_crc(b"\x02\x07") == bytes.fromhex("02074112")


@given(st.binary(max_size=254), st.binary(max_size=3))
def test_checksum_matches_a_bitwise_computation(data: bytes, before: bytes) -> None:
    register = 0xFFFF
    for byte in data:
        register ^= byte
        for _ in range(8):
            register = register >> 1 ^ 0xA001 if register & 1 else register >> 1
    assert crc.crc16(before + data, len(before), len(data)) == register
    assert crc.crc16(crc.with_crc(data), 0, len(data) + 2) == 0


def test_published_requests_with_any_chunking() -> None:
    stream = b"".join(frame for frame, _ in FRAMES)
    for chunks in cuts(stream):
        frames, counters = decode_chunks(chunks, own=(SLAVE,))
        assert frames == [expected for _, expected in FRAMES]
        assert (counters.frames, counters.noise_bytes, counters.check_errors) == (len(FRAMES), 0, 0)


def test_published_responses_with_any_chunking() -> None:
    stream = b"".join(bytes((SLAVE,)) + bytes.fromhex(text + sent) for text, sent in ANSWERS)
    for direction in FrameKinds:
        for chunks in cuts(stream):
            assert decode_chunks(chunks, direction)[0] == [
                (SLAVE, bytes.fromhex(text)) for text, _ in ANSWERS
            ]


def test_requests_and_responses_of_other_units_on_one_line() -> None:
    request_frames = [bytes((SLAVE,)) + bytes.fromhex(text + sent) for text, sent, _ in REQUESTS]
    stream = request_frames[0] + bytes((SLAVE,)) + bytes.fromhex("".join(ANSWERS[0]))
    stream += request_frames[7] + bytes((SLAVE,)) + bytes.fromhex("".join(ANSWERS[1]))
    for chunks in cuts(stream):
        frames, counters = decode_chunks(chunks)
        assert [body[0] for _, body in frames] == [1, 1, 16, 16]
        assert counters.noise_bytes == 0


@pytest.mark.parametrize("function", [65, 100, 110])
def test_a_custom_function_ends_with_silence(function: int) -> None:
    response = bytes((function,)) + bytes(range(40))
    counters, frames = Counters(), list[Frame]()
    framer = Framer(FrameKinds.RESPONSES, counters)
    framer.expect([bytes((SLAVE, function))])
    for byte in b"\xff" + rtu.encode(SLAVE, response):
        framer.feed(bytes((byte,)), frames)
    assert frames == []
    framer.on_idle_timeout(frames)
    assert frames == [(SLAVE, response)]
    assert (counters.noise_bytes, counters.check_errors) == (1, 1)


def test_unexpected_custom_function_is_noise() -> None:
    frame = rtu.encode(SLAVE, bytes((65, 1, 2, 3)))
    good, _ = FRAMES[2]
    frames, counters = decode_chunks([frame + good], silent=True)
    assert frames == [FRAMES[2][1]]
    assert counters.noise_bytes == len(frame)


def test_diagnostic_of_any_expected_length() -> None:
    request = bytes((8, 0, 0)) + bytes(range(20))
    framer, frames = Framer(FrameKinds.RESPONSES, Counters()), list[Frame]()
    framer.expect([bytes((SLAVE, 8))], len(request))
    framer.feed(rtu.encode(SLAVE, request) * 2, frames)
    assert frames == [(SLAVE, request)] * 2


@pytest.mark.parametrize(
    "noise", [b"\0", b"\xff", b"\x11", b"\x11\x03", b"\x11\x03\x04", b"\x11\x10\0\0\0\x7b\xf6"]
)
def test_no_valid_byte_is_dropped_after_noise(noise: bytes) -> None:
    response = rtu.encode(SLAVE, bytes.fromhex("03 04 0001 0002"))
    for chunks in cuts(noise + response):
        frames, counters = decode_chunks(chunks, FrameKinds.RESPONSES, silent=True)
        assert frames == [(SLAVE, bytes.fromhex("03 04 0001 0002"))]
        assert (counters.noise_bytes, counters.check_errors) == (len(noise), 1)


def test_frame_with_a_flipped_bit_is_rejected() -> None:
    good, expected = FRAMES[7]
    for position in range(len(good)):
        for bit in range(8):
            bad = bytearray(good)
            bad[position] ^= 1 << bit
            frames, counters = decode_chunks([bytes(bad) + good], silent=True)
            assert expected in frames[-1:]
            assert len(frames) == 1
            assert counters.check_errors == 1


def test_truncated_frame_is_discarded_on_silence_and_the_next_is_read() -> None:
    good, expected = FRAMES[2]
    counters, frames = Counters(), list[Frame]()
    framer = Framer(FrameKinds.ALL, counters)
    framer.feed(good[:5], frames)
    framer.on_idle_timeout(frames)
    framer.feed(good, frames)
    assert frames == [expected]
    assert (counters.check_errors, counters.noise_bytes) == (1, 5)


def test_device_identification_ends_after_its_last_object() -> None:
    # Application Protocol V1.1b3 clause 6.21: code, conformity, more, next, count; id, length, value each.
    objects = b"".join(
        bytes((n, len(text))) + text for n, text in enumerate([b"Company", b"Product", b"V2.11"])
    )
    response = bytes.fromhex("2b 0e 01 01 00 00 03") + objects
    for chunks in cuts(rtu.encode(SLAVE, response) * 2):
        assert decode_chunks(chunks, FrameKinds.RESPONSES)[0] == [(SLAVE, response)] * 2


@pytest.mark.integration
def test_work_on_noise_is_linear_in_its_length(monkeypatch: pytest.MonkeyPatch) -> None:
    work = [0]

    def counting(data: bytes, start: int, size: int) -> int:
        work[0] += size
        return crc.crc16(data, start, size)

    def sifting(data: bytes, start: int) -> sieve.Sifted:
        work[0] += min(len(data) - start, 3 * rtu.ADU_SIZE_MAX)
        return sieve.sift(data, start)

    monkeypatch.setattr(rtu, "crc16", counting)
    monkeypatch.setattr(rtu, "sift", sifting)

    def cost(data: bytes, step: int) -> int:
        work[0] = 0
        decode_chunks([data[at : at + step] for at in range(0, len(data), step)])
        return work[0]

    random_bytes = random.Random(1).randbytes(8_000)
    for worst in (
        b"\x01\x03\xfa" * 3000,
        b"\x01\x10\0\0\0\x7b\xf6" * 1000,
        b"\x01\x01" * 4000,
        random_bytes,
    ):
        for step in (1, 100, 100_000):
            full, half = cost(worst, step), cost(worst[: len(worst) // 2], step)
            assert full <= 2.3 * half + 1000
            assert full <= 2 * rtu.ADU_SIZE_MAX * len(worst)
        assert cost(worst, 4096) <= 4 * len(worst) + 4 * rtu.ADU_SIZE_MAX


@given(st.binary(max_size=300), st.binary(max_size=1500), st.binary(max_size=40))
def test_sieve_never_drops_the_start_of_a_valid_frame(body: bytes, before: bytes, behind: bytes) -> None:
    frame = crc.with_crc(body[:254])
    data = before + frame + behind
    for start in {0, max(0, len(before) - 511), len(before)}:
        position, offsets = start, list[int]()
        while position < len(data):
            sifted = sieve.sift(data, position)
            assert position < sifted.until <= len(data)
            offsets += sifted.places
            position = sifted.until
        assert len(before) in offsets
        assert offsets == sorted(set(offsets))


@pytest.mark.integration
@pytest.mark.parametrize("step", [32, 100, 700, 5000])
@pytest.mark.parametrize("streams", [5, pytest.param(20, marks=pytest.mark.long)])
def test_sieve_gives_the_same_result_as_checking_every_offset(
    step: int, streams: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    generator = random.Random(step)
    good = [frame for frame, _ in FRAMES] + [rtu.encode(5, bytes((3, 250)) + bytes(range(250)))]
    frame_count = 0
    crafted = [b"\x01\x03\xfa", b"\x10", b"\x81\x01", b"\xff\xff\0", b"\x2b\x0e\x01", b"\0"]
    for _ in range(streams):
        parts = list[bytes]()
        for _ in range(8):
            parts.append(generator.choice(crafted) * generator.randrange(200))
            parts.append(generator.randbytes(generator.randrange(400)))
            parts.append(generator.choice(good)[: generator.choice((7, 300))])
        stream = b"".join(parts)
        chunks = [stream[at : at + step] for at in range(0, len(stream), step)]
        for direction in FrameKinds:
            sifted = decode_chunks(chunks, direction, silent=True, own=(17,))
            with monkeypatch.context() as patch:
                patch.setattr(rtu, "FAILURES_MAX", len(stream))
                assert decode_chunks(chunks, direction, silent=True, own=(17,)) == sifted
            frame_count += len(sifted[0])
    assert frame_count > streams


def test_sieve_removes_almost_all_noise() -> None:
    sifted = sieve.sift(random.Random(2).randbytes(2000), 0)
    assert sifted.until == 512
    assert len(sifted.places) < 20


def pdus_with_byte_count(*head: int) -> st.SearchStrategy[bytes]:
    """Return a strategy for PDUs in which the last byte of `head` is replaced by the byte
    count of the data.
    """
    return st.binary(max_size=100).map(lambda data: bytes((*head[:-1], 2 * len(data))) + 2 * data)


requests = st.one_of(
    st.builds(
        lambda table, start, count: pdu.read(table, start=start, count=count),
        st.sampled_from(Table), st.integers(0, 60_000), st.integers(1, 125),
    ),
    pdus_with_byte_count(16, 0, 1, 0, 2, 0), pdus_with_byte_count(20, 0),
    pdus_with_byte_count(23, 0, 1, 0, 1, 0, 2, 0, 1, 0),
    st.sampled_from("07 0b 0c 11 080001ff00 1804de 2b0e0100".split()).map(bytes.fromhex),
)  # fmt: skip
answers = st.one_of(
    *(
        pdus_with_byte_count(function, 0).filter(lambda answer: len(answer) > 2)
        for function in (1, 3, 12, 17, 20, 23)
    ),
    st.builds(lambda function, code: bytes((function | 0x80, code)), st.integers(1, 127), st.integers(1, 31)),
    st.sampled_from("0755 0bffff0108 080001ff00 2b0e010100000100023132".split()).map(bytes.fromhex),
)
pdus = st.one_of(requests, answers)
parts = st.lists(
    st.one_of(
        st.tuples(st.integers(1, 247), pdus).map(lambda part: rtu.encode(*part)), st.binary(max_size=30)
    ),
    max_size=6,
)


@settings(max_examples=400, deadline=None)
@given(parts, st.sampled_from(FrameKinds), st.data())
def test_result_is_independent_of_chunking(some: list[bytes], hears: FrameKinds, data: st.DataObject) -> None:
    stream = b"".join(some)
    offsets = data.draw(st.lists(st.integers(0, len(stream)), max_size=8).map(sorted))
    chunks = [stream[a:b] for a, b in zip([0, *offsets], [*offsets, len(stream)], strict=True)]
    expected, counted = decode_chunks([stream], hears, silent=True, own=(1, 2))
    for cut in (chunks, [stream[at : at + 1] for at in range(len(stream))]):
        assert decode_chunks(cut, hears, silent=True, own=(1, 2)) == (expected, counted)
    assert sum(3 + len(body) for _, body in expected) + counted.noise_bytes == len(stream)
    assert counted.frames == len(expected)


@settings(max_examples=200, deadline=None)
@given(st.lists(st.tuples(st.integers(1, 247), requests), min_size=1, max_size=5))
def test_requests_round_trip(sent: list[tuple[int, bytes]]) -> None:
    stream = b"".join(rtu.encode(*frame) for frame in sent)
    assert decode_chunks([stream], own=range(256)) == (sent, Counters(frames=len(sent)))


@settings(max_examples=200, deadline=None)
@given(st.lists(st.tuples(st.integers(1, 247), answers), min_size=1, max_size=5))
def test_responses_round_trip(sent: list[tuple[int, bytes]]) -> None:
    stream = b"".join(rtu.encode(*frame) for frame in sent)
    assert decode_chunks([stream], FrameKinds.RESPONSES) == (sent, Counters(frames=len(sent)))


def test_ambiguous_frame_is_a_request_for_the_addressed_slave() -> None:
    # The first 8 bytes also have a valid checksum, so units other than 201 may parse them as a response.
    frame = rtu.encode(201, bytes.fromhex("10 0001 0002 00"))
    assert decode_chunks([frame], own=(201,))[0] == [(201, bytes.fromhex("10 0001 0002 00"))]
    assert decode_chunks([frame], silent=True)[0] == [(201, bytes.fromhex("10 0001 0002"))]


def fuzz_rtu(data: bytes) -> None:
    """Check that arbitrary bytes raise nothing, leave nothing buffered, and are fully accounted for."""
    for direction in FrameKinds:
        frames, counters = decode_chunks([data], direction, silent=True, own=(0, 17))
        assert sum(3 + len(body) for _, body in frames) + counters.noise_bytes == len(data)


@pytest.mark.integration
@pytest.mark.parametrize("count", [3000, pytest.param(25_000, marks=pytest.mark.long)])
def test_any_bytes(count: int) -> None:
    generator = random.Random(20)
    for _ in range(count):  # each input runs in both `FrameKinds` modes
        size = generator.choice((1, 4, 8, 20, 60))
        fuzz_rtu(
            bytes(generator.choices((0, 1, 3, 16, 17, 43, 0x83, 0xFF, generator.randrange(256)), k=size))
        )


@given(parts.map(b"".join))
def test_fuzz_with_hypothesis(data: bytes) -> None:
    fuzz_rtu(data)
