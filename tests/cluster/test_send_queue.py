"""Frames between members are bounded, and urgent messages overtake data."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.wire.frames import (
    VERSION,
    FrameReader,
    Hello,
    Mark,
    Messages,
    Piece,
    Welcome,
    encode_frame,
)
from gateway.cluster.wire.send_queue import BATCH_BYTES
from gateway.cluster.wire.send_window import WINDOW_BYTES_MIN
from gateway.cluster.wire.sessions import QUEUE_BYTES_MAX, Received, Receiver, Sender
from gateway.core.errors import RemoteProtocolError

MIB = 1 << 20
MS = 1_000_000


class Connection:
    def __init__(self) -> None:
        self.sender, self.receiver = Sender(Hello(VERSION, "plant", 2, 1)), Receiver(lambda _: "", 0)
        self.now_ns = 0
        self.sender.connect()
        self.round_trip()

    def round_trip(self, duration_ms: int = 1) -> list[bytes]:
        """Return the messages that arrive."""
        events = self.receiver.receive(b"".join(self.sender.to_send(self.now_ns)), self.now_ns)
        self.now_ns += duration_ms * MS
        self.sender.receive(b"".join(self.receiver.to_send(self.now_ns)), self.now_ns)
        return [data for event in events if isinstance(event, Received) for _, data in event.messages]


@given(st.lists(st.tuples(st.integers(0, 30_000), st.booleans(), st.booleans()), max_size=30))
def test_data_arrives_in_order_and_urgent_messages_at_once(steps: list[tuple[int, bool, bool]]) -> None:
    connection, posted, received = Connection(), {True: [], False: []}, []
    for number, (size, is_urgent, is_flushed) in enumerate(steps):
        posted[is_urgent].append(bytes([is_urgent, number]) + bytes(size % 100 if is_urgent else size))
        assert connection.sender.post(1, posted[is_urgent][-1], is_urgent=is_urgent)
        if is_flushed:
            received += connection.round_trip()
            assert [data for data in received if data[0]] == posted[True]
    for _ in range(200):
        received += connection.round_trip()
    assert [data for data in received if not data[0]] == posted[False]
    assert (connection.sender.waiting_bytes, connection.sender.queue.has_data(1)) == (0, False)


def test_little_is_sent_before_the_line_has_delivered_anything() -> None:
    sender = Connection().sender
    sender.post(1, bytes(MIB))
    assert len(b"".join(sender.to_send(0) + sender.to_send(10**9))) < 2 * WINDOW_BYTES_MIN
    assert [sender.queue.has_data(group) for group in (1, 2)] == [True, False]


@pytest.mark.parametrize("duration_ms", [1, 300])
def test_the_window_opens_on_a_fast_line_even_if_the_peer_is_busy(duration_ms: int) -> None:
    connection = Connection()
    connection.sender.post(1, bytes(MIB))
    assert [len(data) for _ in range(10) for data in connection.round_trip(duration_ms)] == [MIB]


def test_a_full_queue_accepts_heartbeats() -> None:
    sender = Connection().sender
    assert sender.post(1, bytes(QUEUE_BYTES_MAX))
    assert [sender.post(1, b"x"), sender.post(1, b"x", is_urgent=True)] == [False, True]


def test_a_peer_that_echoes_no_marks_gets_bounded_frames_of_whole_messages_in_order() -> None:
    sender = Sender(Hello(VERSION, "plant", 2, 1))
    sender.receive(encode_frame(Welcome()), 0)
    messages = [bytes([number]) * (MIB // 2) for number in range(40)]
    for message in messages:
        sender.post(1, message)
    sender.post(1, b"heartbeat", is_urgent=True)
    frames = FrameReader(2 * BATCH_BYTES).read(b"".join(sender.to_send(0)))
    assert {type(frame) for frame in frames} == {Messages}
    assert [data for frame in frames for _, data in frame.messages] == [*messages, b"heartbeat"]


def test_an_unexpected_echo_or_an_endless_message_closes_the_connection() -> None:
    connection = Connection()
    with pytest.raises(RemoteProtocolError, match="expected the oldest mark"):
        connection.sender.receive(encode_frame(Mark(5)), 0)
    piece = encode_frame(Piece(1, bytes(MIB), is_last=False, records=0))
    for _ in range(QUEUE_BYTES_MAX // MIB):
        connection.receiver.receive(piece, 0)
    with pytest.raises(RemoteProtocolError, match="expected at most"):
        connection.receiver.receive(piece, 0)
