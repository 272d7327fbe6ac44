"""Tests for the J1939 transport protocols (BAM, RTS/CTS and ETP) as sender and receiver, including bus
errors.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.control import MESSAGE_BYTES_MAX
from drivers.can.wire.j1939.identifier import EXTENDED_DATA, GLOBAL, TRANSPORT_DATA, split
from drivers.can.wire.j1939.receiving import LONG_MESSAGE_BYTES_MAX, Message
from drivers.can.wire.j1939.sending import NotSent, Sent
from drivers.can.wire.j1939.transport import Transport
from tests.support.declared_limits import reaches

MS = 1_000_000
SOFTWARE = 0xFEDA
PROPRIETARY = 0xEF00
ENGINE, GATEWAY = 0x00, 0xF9

# EC1 from the shared tractor recording: a 28-byte broadcast in four packets.
EC1 = """
1CECFF00 201C0004FFE3FE00
1CEBFF00 01901ACBA041D4A0
1CEBFF00 020FA74A20DDF430
1CEBFF00 03E7A041FFFF7602
1CEBFF00 04F0550001FA9CFA
"""


def frames(text: str) -> list[Frame]:
    lines = [line.split() for line in text.strip().splitlines()]
    return [(int(number, 16), bytes.fromhex(data), 1000 + n) for n, (number, data) in enumerate(lines)]


def format_frames(sent: list[Frame]) -> list[str]:
    return [f"{identifier & 0x1FFFFFFF:08X} {data.hex().upper()}" for identifier, data, _time in sent]


def deliver(node: Transport, received: list[Frame], now_ns: int = 0) -> list[object]:
    return [
        event
        for identifier, data, time_ns in received
        for event in node.receive(split(identifier), data, now_ns, time_ns)
    ]


def node(address: int | None) -> Transport:
    transport = Transport()
    transport.set_address(address)
    return transport


class SimulatedBus:
    """Simulated bus without latency. `lose` selects the frames to drop. Time jumps to the next deadline."""

    def __init__(self, *nodes: Transport, lose: Callable[[Frame], bool] = lambda _frame: False) -> None:
        self.nodes = nodes
        self.lose = lose
        self.now_ns = self.sent_ns = 0
        self.events: dict[Transport, list[object]] = {node: [] for node in nodes}
        self.frames: list[Frame] = []

    def run(self, until_ns: int = 60_000 * MS) -> None:
        while True:
            busy = True
            while busy:
                busy = False
                for sender in self.nodes:
                    for frame in sender.to_send():
                        busy, self.sent_ns = True, self.now_ns
                        self.frames.append(frame)
                        if self.lose(frame):
                            continue
                        for other in self.nodes:
                            if other is not sender:
                                self.events[other] += deliver(other, [frame], self.now_ns)
            due = [transport.deadline_ns() for transport in self.nodes]
            next_ns = min((time for time in due if time is not None), default=None)
            if next_ns is None or next_ns > until_ns:
                return
            self.now_ns = max(self.now_ns, next_ns)
            for transport in self.nodes:
                self.events[transport] += transport.on_deadline(self.now_ns)


def messages(events: list[object]) -> list[Message]:
    return [event for event in events if isinstance(event, Message)]


def test_recorded_broadcast_is_reassembled_with_time_of_last_packet() -> None:
    data = bytes.fromhex("901acba041d4a00fa74a20ddf430e7a041ffff7602f0550001fa9cfa")
    assert deliver(Transport(), frames(EC1)) == [Message(0xFEE3, 0, GLOBAL, data, 1004)]


def test_sent_broadcast_matches_recording_with_50_ms_gaps() -> None:
    engine, listener = node(ENGINE), Transport()
    bus = SimulatedBus(engine, listener)
    data = bytes.fromhex("901acba041d4a00fa74a20ddf430e7a041ffff7602f0550001fa9cfa")
    number, outcomes = engine.send(0xFEE3, data, now_ns=0)
    assert outcomes == []
    bus.run()
    assert format_frames(bus.frames) == EC1.strip().splitlines()
    assert bus.sent_ns == 200 * MS
    assert bus.events[engine] == [Sent(number, is_confirmed=False)]
    assert [message.data for message in messages(bus.events[listener])] == [data]


@pytest.mark.parametrize("size", [9, 14, 15, 100, 112, 113, MESSAGE_BYTES_MAX])
@pytest.mark.parametrize("destination", [GATEWAY, GLOBAL])
def test_message_of_any_length_arrives_intact(size: int, destination: int) -> None:
    engine, gateway = node(ENGINE), node(GATEWAY)
    bus = SimulatedBus(engine, gateway)
    data = bytes(n * 7 % 251 for n in range(size))
    number, _ = engine.send(PROPRIETARY, data, destination=destination, now_ns=0)
    bus.run()
    (message,) = messages(bus.events[gateway])
    assert (message.pgn, message.source, message.destination) == (PROPRIETARY, ENGINE, destination)
    assert message.data == data
    assert bus.events[engine] == [Sent(number, is_confirmed=destination == GATEWAY)]


def test_a_short_message_is_one_frame() -> None:
    engine = node(ENGINE)
    number, outcomes = engine.send(PROPRIETARY, b"12345678", destination=GATEWAY, priority=3, now_ns=0)
    assert outcomes == [Sent(number, is_confirmed=False)]
    assert format_frames(engine.to_send()) == ["0CEFF900 3132333435363738"]


def test_rts_cts_frames_match_the_standard() -> None:
    engine, gateway = node(ENGINE), node(GATEWAY)
    bus = SimulatedBus(engine, gateway)
    engine.send(PROPRIETARY, bytes(range(10)), destination=GATEWAY, now_ns=0)
    bus.run()
    assert format_frames(bus.frames) == [
        "1CECF900 100A00021000EF00",  # request to send: 10 bytes, 2 packets
        "1CEC00F9 110201FFFF00EF00",  # clear to send: 2 packets from number 1
        "1CEBF900 0100010203040506",
        "1CEBF900 02070809FFFFFFFF",
        "1CEC00F9 130A0002FF00EF00",  # end of message
    ]


@pytest.mark.parametrize("size", [MESSAGE_BYTES_MAX + 1, 5000, LONG_MESSAGE_BYTES_MAX])
def test_longer_messages_use_the_extended_protocol(size: int) -> None:
    engine, gateway = node(ENGINE), node(GATEWAY)
    bus = SimulatedBus(engine, gateway)
    data = bytes(n * 11 % 253 for n in range(size))
    number, _ = engine.send(PROPRIETARY, data, destination=GATEWAY, now_ns=0)
    bus.run()
    assert [message.data for message in messages(bus.events[gateway])] == [data]
    assert bus.events[engine] == [Sent(number, is_confirmed=True)]
    assert {split(frame[0]).pgn for frame in bus.frames} == {0xC800, 0xC700}


@reaches("drivers.can.wire.j1939.receiving.LONG_MESSAGE_BYTES_MAX")
def test_receiver_rejects_oversized_message() -> None:
    engine, gateway = node(ENGINE), node(GATEWAY)
    bus = SimulatedBus(engine, gateway)
    engine.send(PROPRIETARY, bytes(LONG_MESSAGE_BYTES_MAX + 1), destination=GATEWAY, now_ns=0)
    bus.run()
    (failure,) = bus.events[engine]
    assert isinstance(failure, NotSent)
    assert "no resources" in failure.reason
    assert gateway.receiver.counts.refused == 1


@pytest.mark.parametrize("size", [100, 3000])
@pytest.mark.parametrize("lost", [0, 7, 13])
def test_lost_packet_is_requested_again(size: int, lost: int) -> None:
    sent = []

    def lose(frame: Frame) -> bool:
        if split(frame[0]).pgn not in (TRANSPORT_DATA, EXTENDED_DATA):
            return False
        sent.append(frame)
        return len(sent) == lost + 1

    engine, gateway = node(ENGINE), node(GATEWAY)
    bus = SimulatedBus(engine, gateway, lose=lose)
    data = bytes(n % 250 for n in range(size))
    engine.send(PROPRIETARY, data, destination=GATEWAY, now_ns=0)
    bus.run()
    assert [message.data for message in messages(bus.events[gateway])] == [data]


def is_second_packet(frame: Frame) -> bool:
    return split(frame[0]).pgn == TRANSPORT_DATA and frame[1][0] == 2


def test_transfer_is_aborted_when_packet_is_lost_repeatedly() -> None:
    engine, gateway = node(ENGINE), node(GATEWAY)
    bus = SimulatedBus(
        engine, gateway, lose=lambda frame: split(frame[0]).pgn == TRANSPORT_DATA and frame[1][0] == 2
    )
    engine.send(PROPRIETARY, bytes(100), destination=GATEWAY, now_ns=0)
    bus.run()
    assert messages(bus.events[gateway]) == []
    (failure,) = bus.events[engine]
    assert isinstance(failure, NotSent)
    assert "retransmission limit" in failure.reason
    assert len(gateway.receiver) == 0


def test_incomplete_broadcast_is_dropped_and_next_one_is_received() -> None:
    listener, bam = Transport(), frames(EC1)
    assert deliver(listener, [*bam[:2], *bam[3:]]) == []
    assert deliver(listener, [bam[0], bam[1], bam[3], bam[2], bam[4]]) == []  # out of order
    assert listener.receiver.counts.incomplete == 2
    assert len(messages(deliver(listener, bam))) == 1


def test_duplicate_packets_are_ignored() -> None:
    listener = Transport()
    assert len(messages(deliver(listener, [frame for frame in frames(EC1) for _ in range(2)]))) == 1


def test_stalled_broadcast_is_discarded_after_750_ms() -> None:
    listener = Transport()
    deliver(listener, frames(EC1)[:3])
    assert listener.deadline_ns() == 750 * MS
    listener.on_deadline(750 * MS)
    assert (len(listener.receiver), listener.receiver.counts.incomplete) == (0, 1)
    assert deliver(listener, frames(EC1)[3:], 800 * MS) == []
    assert listener.deadline_ns() is None


def test_40_concurrent_broadcasts_use_one_session_per_sender() -> None:
    listener, count = Transport(), 40
    mixed = [
        (identifier & ~0xFF | source, data, time)
        for identifier, data, time in frames(EC1)
        for source in range(count)
    ]
    assert {message.source for message in messages(deliver(listener, mixed))} == set(range(count))
    # A second announcement from the same sender replaces the first.
    other = (0x1CECFF00, bytes.fromhex("20640010FFDAFE00"), 0)
    deliver(listener, [mixed[0], other])
    assert len(listener.receiver) == 1


def test_duplicate_cts_is_ignored() -> None:
    engine = node(ENGINE)
    number, _ = engine.send(PROPRIETARY, bytes(range(10)), destination=GATEWAY, now_ns=0)
    engine.to_send()
    clear = frames("1CEC00F9 110201FFFF00EF00")
    assert deliver(engine, clear, 5 * MS) == []
    assert len(engine.to_send()) == 2
    assert deliver(engine, clear, 6 * MS) == []
    assert engine.to_send() == []
    assert deliver(engine, frames("1CEC00F9 130A0002FF00EF00"), 7 * MS) == [Sent(number, is_confirmed=True)]
    assert engine.deadline_ns() is None


def test_duplicate_cts_triggers_resend_if_nothing_follows() -> None:
    engine = node(ENGINE)
    engine.send(PROPRIETARY, bytes(range(10)), destination=GATEWAY, now_ns=0)
    clear = frames("1CEC00F9 110201FFFF00EF00")
    engine.to_send()
    deliver(engine, clear, 5 * MS)
    first = engine.to_send()
    deliver(engine, clear, 20 * MS)  # the receiver lost a packet
    due = engine.deadline_ns()
    assert due is not None
    assert due <= 200 * MS
    engine.on_deadline(due)
    assert engine.to_send() == first


def test_unexpected_responses_are_counted_and_ignored() -> None:
    engine = node(ENGINE)
    assert deliver(engine, frames("1CEC00F9 110201FFFF00EF00\n1CEC00F9 130A0002FF00EF00")) == []
    assert engine.to_send() == []
    assert engine.sender.unexpected == 2


def test_receiver_must_repeat_hold_to_keep_connection_open() -> None:
    engine = node(ENGINE)
    number, _ = engine.send(PROPRIETARY, bytes(10), destination=GATEWAY, now_ns=0)
    engine.to_send()
    hold = frames("1CEC00F9 1100FFFFFF00EF00")
    for now_ns in range(0, 3000 * MS, 500 * MS):
        assert deliver(engine, hold, now_ns) == []
        assert engine.to_send() == []
    assert engine.deadline_ns() == (2500 + 1050) * MS
    (failure,) = engine.on_deadline(3550 * MS)
    assert isinstance(failure, NotSent)
    assert failure.number == number
    assert format_frames(engine.to_send()) == ["1CECF900 FF03FFFFFF00EF00"]


def test_an_abort_ends_the_connection_at_both_ends() -> None:
    engine = node(ENGINE)
    engine.send(PROPRIETARY, bytes(10), destination=GATEWAY, now_ns=0)
    (failure,) = deliver(engine, frames("1CEC00F9 FF01FFFFFF00EF00"))
    assert isinstance(failure, NotSent)
    assert "busy" in failure.reason
    gateway = node(GATEWAY)
    deliver(gateway, frames("1CECF900 100A00021000EF00"))
    assert len(gateway.receiver) == 1
    deliver(gateway, frames("1CECF900 FF02FFFFFF00EF00"))
    assert len(gateway.receiver) == 0


def test_unresponsive_receiver_times_out_after_1250_ms() -> None:
    engine = node(ENGINE)
    bus = SimulatedBus(engine)
    engine.send(PROPRIETARY, bytes(10), destination=GATEWAY, now_ns=0)
    engine.send(PROPRIETARY, bytes(11), destination=GATEWAY, now_ns=0)  # waits for the first
    bus.run()
    assert [type(event) for event in bus.events[engine]] == [NotSent, NotSent]
    assert bus.sent_ns == 2500 * MS


def test_queued_message_can_be_withdrawn() -> None:
    engine = node(ENGINE)
    first, _ = engine.send(PROPRIETARY, bytes(10), destination=GATEWAY, now_ns=0)
    second, _ = engine.send(PROPRIETARY, bytes(11), destination=GATEWAY, now_ns=0)
    assert not engine.sender.withdraw(first)
    assert engine.sender.withdraw(second)
    assert not engine.sender.withdraw(second)
    assert len(engine.sender) == 1


def test_passive_gateway_reads_third_party_transfers_without_sending() -> None:
    engine, tool, listener = node(ENGINE), node(0xFA), Transport()
    bus = SimulatedBus(engine, tool, listener)
    vin = b"WDB9634031L123456*"
    engine.send(0xFEEC, vin, destination=0xFA, now_ns=0)
    engine.send(PROPRIETARY, bytes(4000), destination=0xFA, now_ns=0)
    bus.run()
    assert [len(message.data) for message in messages(bus.events[listener])] == [len(vin), 4000]
    assert all(split(frame[0]).source in (ENGINE, 0xFA) for frame in bus.frames)


def test_without_an_address_nothing_is_sent() -> None:
    _, (failure,) = Transport().send(PROPRIETARY, b"1", now_ns=0)
    assert isinstance(failure, NotSent)
    assert "no address" in failure.reason
