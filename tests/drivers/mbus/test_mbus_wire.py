"""Records are decoded as EN 13757-3 defines them, and become tags by their meaning."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.mbus.models import MbusDevice, MbusTag
from drivers.mbus.tools.meters import encode_record
from drivers.mbus.wire import frames
from drivers.mbus.wire.codes import QUALIFIERS, QUANTITIES
from drivers.mbus.wire.telegram import TelegramError, parse_telegram
from gateway.core import quality as q
from tests.drivers.mbus.mbus_rig import readout_of, telegram
from tests.parsers.targets.mbus import check_body


def described(record):
    return record.name, record.value, q.describe(record.quality)


@pytest.mark.parametrize(
    ("record", "name", "value", "quality"),
    [
        ("04 06 39300000", "energy", 12345.0, "good"),
        ("0c 03 00503412", "energy", 12345.0, "good"),
        ("05 06 00e44046", "energy", 12345.0, "good"),
        ("0d 06 c3 452301", "energy", 12345.0, "good"),
        ("02 837d 3930", "energy", 12345.0, "good"),
        ("02 8600 3930", "energy", 12345.0, "good"),
        ("02 fb01 0300", "energy", 3000.0, "good"),
        ("02 0f 3930", "energy-gj", 123.45, "good"),
        ("02 36 2400", "power", 10.0, "good"),
        ("01 4e 02", "volume-flow", 7.2, "good"),
        ("0a 62 25f0", "temperature-difference", -2.5, "good"),
        ("0d 62 d1 25", "temperature-difference", -2.5, "good"),
        ("01 fd17 ff", "error-flags", 255, "good"),
        ("d2e1 50 863c 0100", "energy-backward-max-tariff-6-subunit-3-storage-3", 1.0, "good"),
        ("02 fdc9fc02 e600", "voltage-l2", 230.0, "good"),
        ("02 fc7403 485225 d411", "custom-pct_RH", 45.64, "good"),  # the text follows the VIFE
        ("02 fc 03485225 74 d411", "custom-pct_RH", 45.64, "good"),
        ("0d 13 02 6b6f", "volume-text", "ok", "good"),
        ("0c 78 04030200", "fabrication-number", "00020304", "good"),
        ("04 6d 32371f15", "time", "2008-05-31T23:50:00", "good"),
        ("04 6d b2371f15", "time", None, "bad/invalid"),
        ("02 6c ffff", "date", None, "bad/invalid"),
        ("0a 5a e0dd", "flow-temperature", None, "bad/invalid"),
        ("0a 5a ffff", "flow-temperature", None, "bad/invalid"),
        ("04 13 00000080", "volume", None, "bad/invalid"),
        ("05 13 0000807f", "volume", None, "bad/invalid"),
        ("00 13", "volume", None, "bad/invalid"),
        ("3a 5a 9999", "flow-temperature", None, "bad/device-failure"),
        ("02 9318 0100", "volume", None, "bad/device-failure"),
        ("32 22 0500", "on-time-error", 5.0, "good"),
        ("02 9322 0100", "code-9322", 1.0, "uncertain"),  # per hour: it is no volume
        ("02 6f 0100", "code-6f", 1.0, "uncertain"),
        ("02 86ff01 0100", "energy-vendor-01", 1.0, "uncertain"),
        ("01 ff13 04", "vendor-13", 4.0, "uncertain"),
    ],
)
def test_record(record, name, value, quality):
    (decoded,) = parse_telegram(telegram(f"2f {record} 2f 0f 0413")).records
    assert described(decoded) == (name, value, quality)


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (telegram("0413 01000000 0406 0100"), "ends within a record"),
        (telegram("0413 01000000 3f"), "reserved DIF"),
        (telegram("0d13 fa"), "reserved length"),
        (telegram("0413 01000000", signature="1005"), "security mode 5"),
        (bytes.fromhex("0801 7a 00000000 0413 01000000"), "CI field 7Ah"),
        (bytes.fromhex("0801 70 08"), "it is busy"),
    ],
)
def test_unusable_telegram_gives_only_a_reason(body, reason):
    with pytest.raises(TelegramError, match=reason):
        parse_telegram(body)


def test_fixed_structure_keeps_a_stored_counter_apart():
    records = parse_telegram(bytes.fromhex("0805 73 78563412 0a 00 e9 7e 01000000 35010000")).records
    assert [record[:2] for record in records] == [("volume", 0.001), ("volume-storage-1", 0.135)]
    stored = parse_telegram(bytes.fromhex("0805 73 78563412 0a 03 08 6c 0a000000 0b000000")).records
    assert [record[:2] for record in stored] == [("energy-storage-1", 10000), ("volume-storage-1", 11)]


def test_a_frame_with_any_wrong_bit_is_no_response():
    frame = frames.long_frame(8, 1, telegram("0413 01000000")[2:])
    assert frames.find_response(b"\0\x68" + frame) == telegram("0413 01000000")
    number = int.from_bytes(frame)
    damaged = [(number ^ 1 << bit).to_bytes(len(frame)) for bit in range(8 * len(frame))]
    assert not any(map(frames.find_response, [*damaged, *[frame[:size] for size in range(len(frame))]]))


@given(st.permutations(["0413 07000000", "4413 05000000", "8440 13 03000000", "3413 99999909", "2f"]))
def test_order_of_records_does_not_matter(records):
    readout = readout_of("".join(records))
    values = [readout.value(name).value for name in ("volume", "volume-storage-1", "volume-subunit-1")]
    assert values == [0.007, 0.005, 0.003]


def test_records_that_only_their_position_tells_apart_have_no_value():
    readout = readout_of("022b 0100 022b 0200 0213 0300 0213 0300")
    assert described(readout.value("power")) == ("power", None, "bad/disagree")
    assert readout.standard_names() == ["volume", "status", "serial-number"]


@pytest.mark.parametrize(
    ("status", "flags", "quality"),
    [
        *[(status, 0, "uncertain/device-failure") for status in (1, 2, 3, 8, 0x10)],
        (0, 4, "uncertain/device-failure"),
        (4, 0, "good"),
        (0xE0, 0, "good"),
    ],
)
def test_values_are_uncertain_while_the_meter_reports_an_error(status, flags, quality):
    readout = readout_of(f"0213 0300 01fd17 {flags:02x}", status=status)
    assert described(readout.value("volume")) == ("volume", 0.003, quality)
    assert described(readout.value("volume", ignore_errors=True)) == ("volume", 0.003, "good")
    assert described(readout.value("status")) == ("status", status, "good")
    assert ("battery" in readout.warning) == (status == 4)


@pytest.mark.parametrize(
    ("record", "is_error"),
    [
        *[(record, True) for record in ("34fd17 00000400", "31fd17 04", "02fd971d 0400", "8140fd17 04")],
        ("01fd17 00 01fd17 04", True),
        ("01fd17 00 31fd17 04", True),
        ("34fd17 00000000", False),
        ("41fd17 04", False),  # a stored one
    ],
)
def test_current_error_flags_count_in_every_encoding(record, is_error):
    readout = readout_of(f"0213 0300 {record}")
    assert described(readout.value("volume"))[2] == ("uncertain/device-failure" if is_error else "good")
    flags = [readout.value(name) for name in readout.standard_names() if name.startswith("error-flags")]
    assert all(flag.quality == q.GOOD for flag in flags)


@pytest.mark.parametrize(
    ("medium", "names", "billed"),
    [
        (4, "energy volume energy-storage-1 energy-max energy-subunit-1", {"energy": "heat"}),
        (0x0A, "energy-gj volume", {"energy-gj": "cooling"}),
        (0x0D, "energy energy-tariff-1", {"energy": "heat", "energy-tariff-1": "cooling"}),
        (0x0C, "energy-forward energy-backward", {"energy-forward": "heat", "energy-backward": "cooling"}),
        (6, "volume-forward volume", {"volume": "hot-water", "volume-forward": "hot-water volume"}),
        (3, "volume volume-future", {"volume": "gas"}),
        (2, "energy-tariff-1 energy-tariff-2", {"energy-tariff-1": "energy", "energy-tariff-2": "energy"}),
        (
            2,
            "energy-tariff-1 energy energy-backward",
            {"energy": "energy", "energy-tariff-1": "energy energy", "energy-backward": "energy export"},
        ),
        (1, "volume", {}),  # the content of an oil tank
    ],
)
def test_only_current_totals_are_billed(medium, names, billed):
    tags = readout_of("", medium=medium).tags(names.split())
    assert {
        name: " ".join(keys["meter"].values()) for name, keys in tags.items() if "meter" in keys
    } == billed


def test_every_name_of_the_standard_can_be_simulated():
    names = [name for name, quantity in QUANTITIES.items() if quantity.factors]
    for name in [*names, *[f"power-{word}-min-tariff-5-storage-40" for word in QUALIFIERS.values()]]:
        assert [record.name for record in parse_telegram(telegram(encode_record(name, 1).hex())).records] == [
            name
        ]


@given(
    st.lists(st.sampled_from(b"\0\1\2\4\5\x0c\x0d\x13\x6d\x7c\x84\x86\xfb\xfc\xfd\xff") | st.integers(0, 255))
)
def test_any_records_are_rejected_or_fit_their_tags(data):
    try:
        check_body(telegram(bytes(data).hex()))
    except TelegramError as error:
        assert q.is_bad(error.quality)  # noqa: PT017 - either result is right


@pytest.mark.parametrize(("written", "number"), [(1234567, "01234567"), (" 0500023e", "0500023E")])
def test_number_is_normalised(written, number):
    assert MbusDevice.model_validate({"number": written}).field_address() == number


@pytest.mark.parametrize("written", ["1234FFFF", "123456789", -1, 5.0, True, "", "１２３４５６７８"])  # noqa: RUF001
def test_number_must_name_one_meter(written):
    with pytest.raises(ValueError, match="the 8 digits on the meter"):
        MbusDevice.model_validate({"number": written})


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"unit": "MWh"}, "convert: {from: kWh, to: MWh}"),
        ({"convert": {"from": "Wh", "to": "MWh"}}, "from: kWh"),
        ({"write": {}}, "only reads"),
        ({"convert": {"from": "kWh", "to": "MWh"}}, None),
        ({"scale": 0.001, "unit": "MWh"}, None),
    ],
)
def test_tag_cannot_mislabel_its_record(keys, problem):
    problems = MbusTag.model_validate({"at": "energy", **keys}).problems()
    assert [problem in found.expected for found in problems] == ([True] if problem else [])
