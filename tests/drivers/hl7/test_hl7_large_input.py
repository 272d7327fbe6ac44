"""Large messages and batches: results do not depend on block boundaries, and memory is bounded."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import count

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.hl7 import inbound
from drivers.hl7.config import Hl7Source
from drivers.hl7.documents import KIND
from drivers.hl7.receiver import Hl7Receiver
from drivers.hl7.wire import batches, blocks
from drivers.hl7.wire import message as wire
from drivers.hl7.wire.header import HEADER_BYTES_MAX, read_header
from drivers.hl7.wire.mllp import MllpSession, frame_message
from gateway.aio.tasks import pacing
from gateway.core.documents.document import DocumentTooLargeError
from tests.drivers.hl7.input_rig import Line, Store, large, until
from tests.drivers.hl7.receivers import message
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout

PIECES = [
    b"MSH|",
    b"MSH|^~\\&|",
    b"MSH-2",
    b"x" * 1020,
    b"MSH",
    b"BTS|",
    b"PID|",
    b"\r",
    b"\n",
    b"\x0b",
    b"\x1c",
    blocks.BYTE_ORDER_MARK,
    b"|",
    b"x",
    b"x" * 9,
]
FILES = st.lists(st.sampled_from(PIECES), max_size=25).map(b"".join)


@settings(max_examples=150)
@given(FILES, st.integers(1, 9), st.integers(1, 9))
def test_block_boundaries_change_nothing(data: bytes, block: int, chunk: int) -> None:
    messages = batches.split(data)
    full_message = b"MSH|\r" + data
    with pytest.MonkeyPatch.context() as patch:
        for module in (blocks, batches):
            patch.setattr(module, "BLOCK_BYTES", block)
        patch.setattr(blocks, "FIELD_BYTES_SHOWN", block)
        assert batches.split(data) == messages
        assert [message for message, _ in batches.each_checked_message(data)] == messages
        streamed = []
        with contextlib.suppress(ValueError):  # for a stray segment, after the last message
            streamed.extend(batches.split_chunks(data[at : at + chunk] for at in range(0, len(data), chunk)))
        assert streamed == messages
        assert blocks.normalise_terminators(full_message) == re.sub(
            rb"(?<!\r)\n(?=[A-Z][A-Z0-9]{2}\|)", b"\r", full_message
        )
        assert b"".join(blocks.segment_blocks(data, b"\r")) == data
        assert blocks.with_short_fields(full_message) == b"|".join(
            truncate_field(field, block) for field in full_message.split(b"|")
        )


def truncate_field(field: bytes, size: int) -> bytes:
    end = max(field.rfind(b"\r"), field.rfind(b"\n"))
    return field[:size] + (field[end:] if end >= size else b"")


@reaches("drivers.hl7.wire.message.SEGMENTS_MAX")
def test_parsing_stops_at_the_segment_limit() -> None:
    most = message(1) + b"NTE|\r\r" * (wire.SEGMENTS_MAX - 2)
    assert wire.parse(most).count("NTE") == wire.SEGMENTS_MAX - 2
    with pytest.raises(ValueError, match=f"invalid bytes in segment {wire.SEGMENTS_MAX + 1}"):
        wire.parse(most + b"NTE|\xff\r")
    with pytest.raises(DocumentTooLargeError, match="more than 100000 segments"):
        wire.parse(most + b"NTE|\r" * 50_000 + b"NTE|\xff\r")  # the last segment is never decoded


@reaches("drivers.hl7.wire.header.HEADER_BYTES_MAX")
def test_only_the_start_of_an_endless_header_is_read() -> None:
    start = b"MSH|^~\\&|A|B|||||ADT^A01|1|P|"
    assert len(read_header(start + b"2" * 100_000).version) == HEADER_BYTES_MAX - len(start)


@reaches("drivers.hl7.documents.PART_SEGMENTS_MAX")
def test_many_kinds_of_segments_do_not_multiply_the_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.hl7.documents.PART_SEGMENTS_MAX", 1000)
    assert len(KIND.parts(message(1, rest="OBX|\r" * 50), "OBX")) == 50
    with pytest.raises(DocumentTooLargeError, match="segment types"):
        KIND.parts(message(1, rest="".join(f"Z{number:02}|\rOBX|\r" for number in range(50))), "OBX")


def test_control_characters_in_a_text_do_not_end_the_frame() -> None:
    text = b"MSH|" + b"\x1c" * 1000 + b"x"
    assert MllpSession(size_max=10_000).receive(frame_message(text) * 2, 0) == [text, text]


@asynccontextmanager
async def source() -> AsyncIterator[tuple[Store, Callable[[], Line]]]:
    receiver, store = (
        Hl7Receiver(Hl7Source.model_validate({"driver": "hl7", "listen": "127.0.0.1:0"})),
        Store(),
    )
    async with asyncio.timeout(scaled_timeout(5)), asyncio.TaskGroup() as tasks:
        yield store, lambda: Line(receiver, store, tasks)
    assert receiver.read_ahead.held_bytes == 0
    receiver.close()


def ids(total: int) -> list[bytes]:
    return [b"C%d" % number for number in range(total)]


@reaches("drivers.hl7.inbound.WAITING_MAX", "drivers.hl7.inbound.WAITING_BYTES_MAX")
@pytest.mark.parametrize(("size", "total", "read_max"), [(10, 100, 34), (2 << 20, 4, 1.6)])
def test_messages_wait_at_the_sender_while_the_disk_is_stopped(
    size: int, total: int, read_max: float
) -> None:
    async def work() -> None:
        async with source() as (store, connect):
            line, data = connect(), b"".join(large(number, size) for number in range(total))
            rest = line.offer(data, step=min(1 << 16, 5 * size))
            assert len(data) - len(rest) < read_max * len(data) / total
            store.is_running.set()
            await line.send(rest)
            await until(lambda: line.acknowledged_ids() == ids(total))

    asyncio.run(work())


@reaches("drivers.hl7.receiver.READ_AHEAD_BYTES_MAX")
def test_connections_share_one_budget_for_large_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.hl7.receiver.READ_AHEAD_BYTES_MAX", 1 << 20)

    async def work() -> None:
        async with source() as (store, connect):
            lines = [connect() for _ in range(4)]
            rests = [line.offer(large(0, 2 << 20)) for line in lines]
            assert not rests[0]  # the oldest may exceed the budget
            assert all(len(rest) > 3 << 19 for rest in rests[1:])
            assert not connect().offer(frame_message(message(0)))
            await until(lambda: store.arrived == 2)
            lines.pop(1).wire.reset()  # a disconnected sender must leave the queue
            store.is_running.set()
            await asyncio.gather(*map(Line.send, lines[1:], rests[2:]))
            await until(lambda: all(line.acknowledged_ids() for line in lines))

    asyncio.run(work())


@reaches("drivers.hl7.inbound.UNSENT_BYTES_MAX")
def test_sender_that_does_not_read_acks_is_paused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inbound, "UNSENT_BYTES_MAX", 500)

    async def work() -> None:
        async with source() as (store, connect):
            store.is_running.set()
            line = connect()
            line.pump.pause_writing()
            line.offer(b"".join(frame_message(message(number)) for number in range(30)))
            await asyncio.sleep(0)
            assert 0 < len(store.stored) < 10
            line.pump.resume_writing()
            await until(lambda: line.acknowledged_ids() == ids(30))

    asyncio.run(work())


def test_many_repeated_messages_in_one_read_do_not_recurse() -> None:
    async def work() -> None:
        async with source() as (store, connect):
            store.is_running.set()
            line = connect()
            line.sender.link_events([message(number) for number in range(1000)])
            assert len(store.stored) < 100  # other callbacks get to run
            await until(lambda: line.acknowledged_ids() == ids(1000))

    asyncio.run(work())


def test_the_messages_of_a_batch_do_not_wait_for_the_disk_one_by_one() -> None:
    async def work() -> None:
        async with source() as (store, connect):
            store.is_running.set()
            line, messages = connect(), [message(number) for number in range(10)]
            messages[7] = message(7).replace(b"|C7|", b"||")  # without a control id it takes the slow path
            line.offer(frame_message(b"".join(messages)))
            await until(lambda: len(line.acknowledged_ids()) == len(messages))
            assert (store.stored, store.arrived) == (messages, 3)

    asyncio.run(work())


def test_rejected_batch_yields_and_is_logged_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(pacing, "SLICE_NS", 0)
    invalid = b"".join(message(number).replace(b"ORM^O01", b"") for number in range(1200))

    async def work() -> None:
        async with source() as (store, connect):
            line, turns = connect(), count()
            line.offer(frame_message(invalid + message(0)))
            while not store.arrived:
                next(turns)
                await asyncio.sleep(0)
            assert next(turns) > 1200
            assert not line.wire.sent  # no ACK before the whole frame is on disk
            store.is_running.set()
            await until(line.acknowledged_ids)
            assert line.acknowledged_ids(b"AR") == ids(1200)

    asyncio.run(work())
    assert [record.message for record in caplog.records] == ["an HL7 message was rejected"]
