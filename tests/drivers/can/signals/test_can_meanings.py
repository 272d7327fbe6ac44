"""Which frames belong to a tag, and which of its raw values are valid."""

import pytest

from drivers.can.wire.frame import EXTENDED
from drivers.can.wire.j1939.fast_packet import FastPacketAssembler
from tests.drivers.can.j1939_bench import Bench
from tests.drivers.can.signals_rig import Rig


def node(folder, tags, database=""):
    (folder / "a.dbc").write_text(database or "BU_: X")
    bench = Bench(
        f"links: {{bus: {{driver: can, channel: can0, database: {folder}/a.dbc}}}}\n"
        f"devices: {{node: {{link: bus, source: 0x27, tags: {{{tags}}}}}}}"
    )
    assert bench.problems == []
    return bench, bench.devices["node"].now


def raw_can_rig(folder, tags, database=""):
    rig = Rig(folder, f"devices: {{node: {{link: bus, tags: {{{tags}}}}}}}", database)
    assert rig.problems == []
    return rig


def message(identifier, name, signal="0|8@1+ (1,0) [0|0]", *, length=8, unit="", table=""):
    number = identifier | EXTENDED if identifier > 0x7FF else identifier
    text = f'BO_ {number} {name}: {length} X\n SG_ Value : {signal} "{unit}" X\n'
    return text + (f"VAL_ {number} Value {table};\n" if table else "")


def test_messages_to_different_destinations_are_distinct(tmp_path):
    database = message(0x18EF8027, "ToPump") + message(0x18EF8127, "ToFan")
    tags = (
        'pump: {at: ToPump.Value}, fan: {at: ToFan.Value}, own: {at: "pgn:61184:0|8@1+", destination: 0x82}'
    )
    bench, readings = node(tmp_path, tags, database)
    bench.receive("18EF8027 01\n18EF8127 02\n18EF8227 03\n18EFFF27 04")
    assert readings == {"pump": (1, "good"), "fan": (2, "good"), "own": (3, "good")}


def test_placeholder_address_matches_any_destination(tmp_path):
    bench, readings = node(tmp_path, 'any: {at: "pgn:61184:0|8@1+"}', message(0x18EF00FE, "Placeholder"))
    bench.receive("18EF8527 01")
    assert readings == {"any": (1, "good")}


@pytest.mark.parametrize(
    ("signal", "unit", "table", "keys", "raw", "expected"),
    [
        ("0|8@1+ (1,-40) [0|0]", "degC", '254 "Error"', "", "FE", (None, "bad/device-failure")),
        ("0|8@1+ (1,-40) [0|0]", "degC", '254 "Open circuit"', "", "FE", (None, "bad/device-failure")),
        ("0|8@1+ (1,-40) [0|0]", "degC", '251 "Warming up"', "", "FB", (None, "bad/invalid")),
        ("0|16@1+ (1,0) [0|0]", "", '0 "Off" 65535 "Always"', "", "00FF", (None, "bad/invalid")),
        ("0|16@1+ (1,0) [0|0]", "", '0 "Off" 65535 "Always"', "", "FFFF", (65535, "good")),
        ("0|8@1+ (1,-125) [0|0]", "", '251 "Park"', "type: string", "FB", ("Park", "good")),
        ("0|2@1+ (1,0) [0|3]", "", '2 "Error"', "", "02", (None, "bad/device-failure")),
        ("0|2@1+ (1,0) [0|3]", "", "", "type: int, enum: {3: D}", "03", (3, "good")),
        ("0|8@1+ (1,0) [0|0]", "", "", "invalid: []", "FF", (255, "good")),
        ("0|8@1+ (1,0) [0|0]", "", "", "invalid: [7]", "FF", (None, "bad/invalid")),
        ("0|8@1+ (1,0) [0|0]", "", "", "invalid: [7], reserved: false", "FF", (255, "good")),
        ("0|8@1+ (1,0) [0|0]", "", "", "invalid: [7], reserved: false", "07", (None, "bad/invalid")),
    ],
)
def test_reserved_values_of_j1939(tmp_path, signal, unit, table, keys, raw, expected):
    database = message(0x18FF1027, "Block", signal, unit=unit, table=table)
    bench, readings = node(tmp_path, f"tag: {{at: Block.Value, {keys}}}", database)
    bench.receive(f"18FF1027 {raw}")
    assert readings["tag"] == expected


@pytest.mark.parametrize(("kind", "value"), [("string", "Outside"), ("int", 2), ("float", 2)])
def test_a_named_state_beyond_the_range_is_a_value(tmp_path, kind, value):
    database = message(264, "Fence", "0|8@1+ (1,0) [0|1]", table='0 "Searching" 1 "Inside" 2 "Outside"')
    rig = raw_can_rig(tmp_path, f"place: {{at: Fence.Value, type: {kind}, write: {{}}}}", database)
    rig.receive(264, "02")
    assert (rig.reading("place"), rig.parts.warnings) == ((value, "good"), ())
    assert rig.protocol.rejection_reason("node", "place", value) == ""


@pytest.mark.parametrize(
    ("database", "warning"),
    [
        (message(264, "Tank", "0|8@1+ (1,0) [0|100]", table='126 "Init"'), "'Init' outside the range"),
        (message(264, "Tank", length=64), "`fd: true`"),
    ],
)
def test_check_warns_of_tags_that_will_lack_values(tmp_path, database, warning):
    (text,) = raw_can_rig(tmp_path, "level: {at: Tank.Value}", database).parts.warnings
    assert text.startswith("devices.node.tags.level.at: ")
    assert warning in text


@pytest.mark.parametrize(
    "name", ["Short", "Requested Speed/Limit -  (1.5 %)", "Requested Speed/Limit - (1.5 %)"]
)
def test_a_signal_has_its_short_and_its_long_name(tmp_path, name):
    long_name = 'BA_ "SystemSignalLongSymbol" SG_ 264 Short "Requested Speed/Limit -  (1.5 %)";\n'
    database = message(264, "Drive", unit="rpm").replace("Value", "Short") + long_name
    rig = raw_can_rig(tmp_path, f'speed: {{at: "Drive.{name}"}}', database)
    rig.receive(264, "05")
    assert (rig.reading("speed"), rig.parts.layouts[0].points[0].unit) == ((5, "good"), "rpm")


@pytest.mark.parametrize(
    ("keys", "raw", "expected"),
    [
        ('at: "0x100:0|64@1+", type: int', 2**64 - 1, (2**64 - 1, "good")),
        ('at: "0x100:0|64@1+ (3,1)", type: int', 2**53 + 1, (3 * 2**53 + 4, "good")),
        ('at: "0x100:0|64@1+ (3,1)", type: int', 2**64 - 1, (None, "bad/overflow")),
        ('at: "0x100:0|64@1+ (3,1)"', 2**64 - 1, (None, "bad/overflow")),
        ('at: "0x100:0|64@1+"', 2**64 - 1, (2**64 - 1, "uncertain/overflow")),
        ('at: "0x100:0|56@1+"', 2**53 + 1, (2**53 + 1, "uncertain/overflow")),
        ('at: "0x100:0|64@1+", invalid: [5]', 5, (None, "bad/invalid")),
        ('at: "0x100:0|64@1+"', 2**53, (2**53, "good")),
    ],
)
def test_wide_integers_are_good_only_if_their_type_holds_them(tmp_path, keys, raw, expected):
    rig = raw_can_rig(tmp_path, f"count: {{{keys}}}")
    rig.receive(0x100, raw.to_bytes(8, "little").hex())
    assert rig.reading("count") == expected
    assert bool(rig.parts.warnings) is ("type: int" not in keys)


FAST = "19F21227 400B05000051642C\n19F21227 41010A00FF7FFFFF"


@pytest.mark.parametrize(
    ("tags", "database"),
    [
        ("charge: {at: Status.Value}", message(0x19F212FE, "Status", "24|8@1+ (1,0) [0|0]", length=11)),
        ('charge: {at: "pgn:127506:24|8@1+"}, current: {at: "pgn:127506:72|16@1-"}', ""),
    ],
)
def test_fast_packets_are_reassembled(tmp_path, tags, database):
    bench, readings = node(tmp_path, tags, database)
    first, second = FAST.splitlines()
    bench.receive(f"{second}\n{first}\n{second.replace(' 41', ' 61')}")
    assert (readings, bench.protocol.counters()["incomplete long messages"]) == ({}, 1)
    bench.receive(FAST)
    assert readings.pop("charge") == (81, "good")
    assert set(readings.values()) <= {(None, "bad/invalid")}  # 0x7FFF: not available


def test_fast_packets_work_with_database_not_marked_j1939(tmp_path):
    database = message(0x19F21227, "Status", "24|8@1+ (1,0) [0|0]", length=11)
    rig = raw_can_rig(tmp_path, "charge: {at: Status.Value}", database)
    for line in FAST.splitlines():
        rig.receive(0x19F21227 | EXTENDED, line.split()[1])
    assert rig.reading("charge") == (81, "good")


def test_a_fast_packet_is_not_completed_by_a_much_later_frame():
    assembler = FastPacketAssembler()
    first, second = (bytes.fromhex(line.split()[1]) for line in FAST.splitlines())
    assert (assembler.receive(first, 0), assembler.receive(second, 10**9)) == (None, None)


def test_responses_to_another_tester(tmp_path):
    tags = 'speed: {at: "0x7E8:8|8@1+=65:16|8@1+=13:24|8@1+"}, any: {at: "0x7E8:24|8@1+"}'
    rig = raw_can_rig(tmp_path, tags)
    assert [text.split(":")[0] for text in rig.parts.warnings] == ["devices.node.tags.any.at"]
    rig.receive(0x7E8, "03 41 0D 32 55 55 55 55")
    rig.receive(0x7E8, "10 14 49 02 01 57 44 42")
    rig.receive(0x7E8, "21 41 0D 39 36 33 34 30")  # a part of the VIN
    assert (rig.reading("speed"), rig.reading("any")) == ((50, "good"), (50, "uncertain/config-fault"))
    rig.pass_ms(19_000)
    assert rig.reading("speed") == (50, "uncertain/stale")
