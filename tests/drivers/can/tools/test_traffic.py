"""Tests for the `gateway can sniff` table and the `gateway probe can` report, using known frames."""

import pytest

from drivers.can.database.model import Database, Message, Signal
from drivers.can.j1939.parameters import common_parameters
from drivers.can.recording.open import Recording, zone_named
from drivers.can.tools.probe import Listener
from drivers.can.tools.sniff import tab_separated_lines
from drivers.can.tools.traffic import ROWS_MAX, Traffic
from drivers.can.tools.traffic_table import CHANGE_SHOWN_NS, TrafficTable
from drivers.can.wire.frame import ERROR, EXTENDED
from tests.support.declared_limits import reaches
from tests.support.outside_data import SHARED

LOGS = SHARED / "can" / "logs"
MS = 1_000_000
START_NS = 1_700_000_000_000 * MS
PUMP = Database(
    [
        Message(
            name="Pump",
            identifier=0x123,
            length=2,
            signals=(
                Signal(name="Flow", start=0, length=8, scale=0.5, unit="l/min"),
                Signal(name="State", start=8, length=8, labels=((1, "on"), (0, "off"))),
            ),
        )
    ]
)


def every(identifier, data, *, count, cycle_ms=10, start_ns=START_NS):
    return [(identifier, bytes(data), start_ns + index * cycle_ms * MS) for index in range(count)]


def drawn(traffic, now_ns, *, width=100, height=20):
    table = TrafficTable(traffic, title="can0")
    table.tick(now_ns)
    return table.lines(width=width, height=height)


def test_row_shows_rate_values_and_changed_bytes():
    traffic = Traffic(PUMP, by_pgn=False)
    frames = every(0x123, [20, 1], count=100)
    traffic.record([*frames, (0x123, b"\x15\x01", frames[-1][2] + 10 * MS)])
    now_ns = frames[-1][2] + 20 * MS
    line = drawn(traffic, now_ns)[2]
    assert line.plain.split() == "0x123 Pump 100 15 01 Flow 10.5 l/min State 1 on".split()
    styles = {line.plain[span.start : span.end]: str(span.style) for span in line.spans}
    assert styles["15"] == "bold bright_cyan"
    assert styles["01"] == "dim"
    later = drawn(traffic, now_ns + CHANGE_SHOWN_NS)[2]
    assert "15" not in {
        line.plain[span.start : span.end] for span in later.spans if "cyan" in str(span.style)
    }


def test_stopped_message_shows_its_age():
    traffic = Traffic(PUMP, by_pgn=False)
    traffic.record(every(0x123, [20, 1], count=3))
    assert "5.0 s ago" in drawn(traffic, START_NS + 5020 * MS)[2].plain


def test_standard_and_extended_identifiers_get_separate_rows():
    traffic = Traffic(PUMP, by_pgn=False)
    traffic.record([*every(0x123, [1, 0], count=1), *every(0x123 | EXTENDED, [2, 0], count=1)])
    assert [(row.identifier, row.name, row.data[0]) for row in traffic.sorted_rows()] == [
        (0x123, "Pump", 1),
        (0x123 | EXTENDED, "", 2),
    ]


def test_j1939_priority_does_not_create_a_separate_row():
    traffic = Traffic(common_parameters(), by_pgn=True)
    traffic.record(
        [*every(0x0CF00400 | EXTENDED, bytes(8), count=1), *every(0x18F00400 | EXTENDED, bytes(8), count=1)]
    )
    assert [(row.name, row.count) for row in traffic.sorted_rows()] == [("EEC1", 2)]


@pytest.mark.parametrize(
    ("pattern", "names"),
    [
        ("EEC*", ["EEC1"]),
        ("@0x21", ["ET1"]),
        ("pgn:65262", ["ET1"]),
        ("0x0cf00400x", ["EEC1"]),
        ("nothing", []),
    ],
)
def test_only_matching_messages_are_shown(pattern, names):
    traffic = Traffic(common_parameters(), by_pgn=True, only=[pattern])
    for identifier in (0x0CF00400, 0x18FEEE21):
        traffic.record(every(identifier | EXTENDED, bytes(8), count=2))
    assert [row.name for row in traffic.sorted_rows()] == names


@reaches("drivers.can.tools.traffic.ROWS_MAX")
def test_random_identifiers_use_bounded_memory():
    traffic = Traffic(Database(), by_pgn=False)
    traffic.record((identifier | EXTENDED, b"", START_NS) for identifier in range(ROWS_MAX + 10))
    traffic.record(every(ERROR, b"", count=3))
    assert (len(traffic.rows), traffic.left_out, traffic.errors) == (ROWS_MAX, 10, 3)
    head = drawn(traffic, START_NS)[0].plain
    assert "3 error frames" in head
    assert "10 frames not shown (too ma" in head


@pytest.mark.parametrize(("width", "height"), [(20, 3), (40, 10), (80, 24), (200, 60), (1, 1)])
def test_the_table_fits_any_window(width, height):
    traffic = Traffic(common_parameters(), by_pgn=True)
    for source in range(12):
        traffic.record(every(0x0CF00400 | EXTENDED | source, bytes(range(8)), count=2))
    lines = drawn(traffic, START_NS, width=width, height=height)
    assert len(lines) <= height
    assert all(line.cell_len <= width for line in lines)
    if height == 10:
        assert lines[-1].plain.startswith(" … 5 more")


def test_long_j1939_messages_are_reassembled():
    traffic = Traffic(common_parameters(), by_pgn=True)
    vin = b"WDB9634031L738123*"
    traffic.record([(0x1CECFF00 | EXTENDED, bytes((32, 18, 0, 3, 255, 0xEC, 0xFE, 0)), START_NS)])
    for number in range(3):
        packet = bytes((number + 1,)) + vin[7 * number : 7 * number + 7].ljust(7, b"\xff")
        traffic.record([(0x1CEBFF00 | EXTENDED, packet, START_NS + (number + 1) * 50 * MS)])
    [vehicle] = [row for row in traffic.sorted_rows() if row.name == "Vehicle"]
    assert [*vehicle.values(vehicle.data)] == [("text", vin.decode())]


@pytest.mark.integration
@pytest.mark.outside_data(LOGS)
def test_tractor_recording_is_summarised():
    frames = [recorded.frame for recorded in Recording(LOGS / "tractor.log", zone_named("UTC"))]
    listener = Listener()
    listener.record(frames)
    lines = [*listener.report(186.1)]
    assert lines[1] == "J1939: 5 control units"
    assert lines[2].startswith("  0x00  NAME unknown; sends ")
    by_name = {line.split("\t")[2]: line.split("\t") for line in tab_separated_lines(listener.traffic)}
    assert "EngineCoolantTemperature 85 °C" in by_name["ET1"][-1]


def test_probe_lists_the_nodes_on_the_bus():
    listener = Listener()
    name = 0x8000_0300_FFE0_0002
    listener.record([(0x18EEFF03 | EXTENDED, name.to_bytes(8, "little"), START_NS)])
    listener.record(
        [
            (0x705, b"\x05", START_NS),
            (0x085, bytes(8), START_NS),
            (0x123, b"", START_NS),
            (0x18EEFFFE | EXTENDED, bytes(8), START_NS),
        ]
    )
    assert [*listener.report(1.0)][1:] == [
        "J1939: 1 control unit",
        "  0x03  0x80000300FFE00002: transmission, manufacturer 2047, number 2",
        "CANopen: 1 node",
        "    5  operational",
        "1 message with 11-bit identifiers: use `gateway can sniff` to see them",
    ]
    assert "bit rate" in next(Listener().report(1.0))


def test_header_shows_bus_load_and_warnings():
    traffic = Traffic(PUMP, by_pgn=False)
    table = TrafficTable(traffic, title="can0")
    table.bitrate, table.warning, table.lost = 500_000, "the controller is error passive", 7
    table.tick(START_NS)
    traffic.record(every(0x123, bytes(8), count=1000, cycle_ms=1))
    table.tick(START_NS + 1000 * MS)
    head = table.lines(width=200, height=10)[0].plain
    # 111 bits per frame plus 10 % bit stuffing
    assert head.startswith(" can0  1000 frames/s, 24 % load, 1 message,")
    assert head.endswith(", 7 frames lost, the controller is error passive")


@pytest.mark.parametrize(
    ("identifier", "data", "expected"),
    [
        (0x18FECA00, "04 ff 6e 00 00 01 ff ff", "lamps amber warning SPN 110 FMI 0"),
        (0x18FECA00, "00 ff 00 00 00 00 ff ff", "faults none"),
        (0x18EEFF03, "02 00 e0 ff 00 03 00 80", "NAME 0x80000300FFE00002"),
    ],
)
def test_j1939_faults_and_names_are_decoded(identifier, data, expected):
    traffic = Traffic(common_parameters(), by_pgn=True)
    traffic.record(every(identifier | EXTENDED, bytes.fromhex(data), count=2))
    assert expected in " ".join(" ".join(line.plain for line in drawn(traffic, START_NS, width=200)).split())
