"""The simulated truck, in virtual time, without a bus."""

import pytest

from drivers.can.j1939.parameters import common_parameters
from drivers.can.signals.decoding import compile_decoder
from drivers.can.tools.simulated_truck import FAULT_EVERY_S, FAULT_FOR_S, RATED_RPM, Truck
from drivers.can.wire.frame import EXTENDED
from drivers.can.wire.j1939 import identifier as pgns
from drivers.can.wire.j1939.identifier import join, pgn_bytes, split
from drivers.can.wire.j1939.receiving import Message
from drivers.can.wire.j1939.transport import PGNS, Transport
from drivers.can.wire.j1939.trouble_codes import parse

S = 1_000_000_000
TESTER = 0xF9


class Bench:
    """A bus that connects both control units and a tester, which reassembles long messages."""

    def __init__(self):
        self.truck = Truck(seed=1)
        self.now_ns = 0
        self.received = []  # (time, PGN, source, data)
        self.tester = Transport()
        self.tester.set_address(TESTER)
        for unit in self.truck.units:
            self.deliver(unit.start(0))

    def deliver(self, frames):
        frames = [*frames]
        while frames:
            frame = frames.pop(0)
            header = split(frame[0])
            if header.pgn in PGNS and header.source != TESTER:
                for message in self.tester.receive(header, frame[1], self.now_ns, self.now_ns):
                    if isinstance(message, Message):
                        self.received.append((self.now_ns, message.pgn, message.source, message.data))
                frames += self.tester.to_send()
            else:
                self.received.append((self.now_ns, header.pgn, header.source, frame[1]))
            for unit in self.truck.units:  # each unit also receives its own frames
                frames += unit.receive(frame, self.now_ns)

    def run(self, seconds):
        ends_ns = self.now_ns + int(seconds * S)
        while self.now_ns < ends_ns:
            self.now_ns += 10_000_000
            self.truck.move(self.now_ns)
            for unit in self.truck.units:
                if self.now_ns >= unit.deadline_ns():
                    self.deliver(unit.on_deadline(self.now_ns))

    def request_pgn(self, pgn, destination):
        self.received.clear()
        identifier = join(pgns.REQUEST, source=TESTER, destination=destination)
        self.deliver([(identifier, pgn_bytes(pgn), 0)])
        self.run(0.5)
        return [
            data
            for _, received_pgn, source, data in self.received
            if received_pgn == pgn and source == destination
        ]

    def values(self, name, signal):
        message = common_parameters().by_name[name]
        decode = compile_decoder(message, [signal])
        return [decode(data)[0][0] for _, pgn, _, data in self.received if pgn == message.pgn]


@pytest.fixture
def bench():
    return Bench()


def test_messages_are_sent_at_their_cycle_times(bench):
    bench.run(10.3)
    counts = {pgn: sum(1 for message in bench.received if message[1] == pgn) for pgn in (61444, 65262, 65253)}
    assert 99 <= counts[61444] <= 101  # EEC1, 100 ms, once the address is claimed
    assert 10 <= counts[65262] <= 11  # ET1, 1 s
    assert counts[65253] == 0  # HOURS: on request
    [hours] = bench.request_pgn(65253, 0x00)
    assert int.from_bytes(hours[:4], "little") * 0.05 == pytest.approx(1234.5, abs=0.1)


def test_long_text_is_sent_to_requester(bench):
    bench.run(0.5)
    assert bench.request_pgn(pgns.COMPONENT, 0x03) == [b"EDGEGATEWAY*TRANSMISSION*0002**"]


def test_request_for_unknown_pgn_is_rejected(bench):
    bench.run(0.5)
    bench.request_pgn(0xFEB1, 0x00)
    [nack] = [data for _, pgn, _, data in bench.received if pgn == pgns.ACKNOWLEDGEMENT]
    assert nack == bytes((1, 255, 255, 255, TESTER, 0xB1, 0xFE, 0))


def test_faults_are_raised_and_cleared(bench):
    bench.run(FAULT_EVERY_S / 2 + FAULT_FOR_S + 2)
    sets = [
        len(parse(data).codes) for _, pgn, source, data in bench.received if (pgn, source) == (pgns.DM1, 0)
    ]
    assert sets == sorted(sets[:21]) + sets[21:]
    assert {0, 1} == set(sets)
    assert sets[-1] == 0
    assert sum(sets) == pytest.approx(FAULT_FOR_S, abs=2)


def test_a_command_sets_the_speed(bench):
    bench.run(1)
    for _ in range(30):
        command = bytes((0b01,)) + int(1500 / 0.125).to_bytes(2, "little") + b"\xff" * 5
        bench.deliver([(join(0, source=TESTER, destination=0x00, priority=3), command, 0)])
        bench.run(0.1)
    assert bench.values("EEC1", "EngineSpeed")[-1] == pytest.approx(1500, abs=10)
    bench.run(30)
    assert bench.values("EEC1", "EngineSpeed")[-1] == pytest.approx(RATED_RPM, rel=0.1)


def test_another_node_with_a_lower_name_takes_the_address(bench):
    bench.run(1)
    assert bench.truck.engine.address == 0x00
    bench.deliver([(join(pgns.ADDRESS_CLAIMED, source=0x00), bytes(8), 0)])
    bench.run(1)
    assert bench.truck.engine.address == 128
    assert bench.truck.transmission.address == 0x03


def test_11_bit_identifiers_and_empty_requests_are_ignored(bench):
    bench.run(1)
    assert bench.truck.engine.receive((0x123, bytes(8), 0), bench.now_ns) == []
    assert bench.truck.engine.receive((0x18EA00F9 | EXTENDED, b"", 0), bench.now_ns) == []
