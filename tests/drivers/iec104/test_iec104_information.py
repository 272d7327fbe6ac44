"""Values, quality and flags of every type family survive decoding and encoding."""

from __future__ import annotations

import struct
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.iec104.information import FAMILIES, Family, Read, parse_type
from drivers.iec104.quality import descriptor
from drivers.iec104.wire.elements import LAYOUTS
from drivers.iec104.wire.terms import TypeId
from gateway.core import quality as q


def fields_of(family: Family) -> tuple[int, tuple[str, ...]]:
    """Return a type of the family that has all its elements, and their names without the time."""
    type_id = family.plain or family.long
    assert type_id is not None
    return type_id, tuple(name for name in LAYOUTS[type_id].fields if name != "time")


def first_reading(read: Read) -> tuple[object, int, int]:
    quality = read.quality[0] if isinstance(read.quality, tuple) else read.quality
    return read.values[0], quality, read.native[0] if isinstance(read.native, tuple) else read.native


RANGES = {
    "siq": (0, 0xF1), "diq": (0, 0xF3), "vti": (0, 0xFF), "bsi": (0, 0xFFFF_FFFF), "nva": (-32768, 32767),
    "sva": (-32768, 32767), "counter": (-(1 << 31), (1 << 31) - 1), "bcr": (0, 0xFF), "elapsed": (0, 0xFFFF),
    "sep": (0, 0xFB), "spe": (0, 0xFF), "oci": (0, 0xFF), "qdp": (0, 0xF8), "qds": (0, 0xF1),
    "status": (0, 0xFFFF), "changes": (0, 0xFFFF),
}  # fmt: skip
KEPT = {"siq": ~1, "diq": ~3, "sep": ~3, "vti": 0x80}  # bits that are preserved when the value is undefined
RESERVED = {"siq": 0x0E, "diq": 0x0C, "qds": 0x0E, "qdp": 0x07, "sep": 0x04}


@pytest.mark.parametrize("name", FAMILIES)
@given(data=st.data())
def test_elements_round_trip(name: str, data: st.DataObject) -> None:
    family = FAMILIES[name]
    _, names = fields_of(family)
    row: list[Any] = []
    for field in names:
        if field == "value":
            row.append(data.draw(st.floats(width=32, allow_nan=False, allow_infinity=False)))
            continue
        low, high = RANGES[field]
        row.append(data.draw(st.integers(low, high), label=field) & ~RESERVED.get(field, 0))
    value, quality, native = first_reading(family.read(tuple((element,) for element in row)))
    assert (value is None) == q.is_bad(quality)
    written = family.write(value, quality, native)  # type: ignore[arg-type]  # a value, as `read` gave it
    if value is None:  # invalid: the value is undefined, everything else is preserved
        row[0] = row[0] & KEPT[names[0]] if names[0] in KEPT else 0
    if name == "float":
        assert struct.pack("<f", written[0]) == struct.pack("<f", row[0])
        assert written[1:] == tuple(row[1:])
    else:
        assert written == tuple(row)


@pytest.mark.parametrize(
    ("octet", "words"),
    [
        (0x00, "good"),
        (0x80, "bad/invalid"),
        (0x40, "uncertain/stale"),
        (0x20, "uncertain/substituted"),
        (0x10, "uncertain/blocked"),
        (0x01, "uncertain/overflow"),
        (0xF1, "bad/invalid+substituted+blocked+overflow+stale"),
    ],
)
def test_each_flag_maps_to_a_quality(octet: int, words: str) -> None:
    _, quality, native = first_reading(FAMILIES["scaled"].read(((7,), (octet,))))
    assert q.describe(quality) == words
    assert native == octet


def test_largest_float_round_trips() -> None:
    largest = struct.unpack("<f", b"\xff\xff\x7f\x7f")[0]
    value, quality, native = first_reading(FAMILIES["float"].read(((largest,), (0,))))
    assert value == 3.4028235e38
    (written, _) = FAMILIES["float"].write(3.4028235e38, quality, native)
    assert struct.pack("<f", written) == b"\xff\xff\x7f\x7f"


def test_nan_and_infinity_are_bad_without_a_value() -> None:
    read = FAMILIES["float"].read(((1.5, float("nan"), float("-inf")), (0, 0, 0x10)))
    assert read.values == (1.5, None, None)
    assert read.quality == (0, q.BAD | q.INVALID, q.BAD | q.INVALID | q.BLOCKED)


@given(
    st.integers(0, 0x1FFF).filter(lambda bits: bits != q.CLOCK_NOT_SYNCHRONISED),
    st.sampled_from([q.UNCERTAIN, q.BAD]),
)
def test_uncertain_or_bad_quality_is_never_sent_as_good(reasons: int, level: int) -> None:
    for name, family in FAMILIES.items():
        fields = family.write(None, level | reasons, 0)
        _, quality, _ = first_reading(family.read(tuple((element,) for element in fields)))
        assert not q.is_good(quality), name


def test_unsynchronised_clock_affects_only_the_time_tag() -> None:
    for name, family in FAMILIES.items():
        fields = family.write(None, q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED, 0)
        assert first_reading(family.read(tuple((element,) for element in fields)))[1] == q.GOOD, name


def test_a_lost_device_is_invalid_and_not_topical() -> None:
    assert descriptor(q.BAD | q.COMM_LOST) == 0xC0


def test_types_are_parsed_by_family_name_or_number() -> None:
    assert str(parse_type("float")) == "float"
    assert str(parse_type("M_ME_NC_1")) == str(parse_type(13)) == str(parse_type("m_me_nc_1")) == "M_ME_NC_1"
    command = parse_type("C_SC_TA_1")
    assert command is not None
    assert command.is_command
    assert command.family.name == "single"
    for invalid in ("M_EI_NA_1", "M_XX_NA_1", 100, True, 2.0, None, ["float"]):
        assert parse_type(invalid) is None


def test_every_monitor_type_belongs_to_one_family() -> None:
    monitor = {member for member in TypeId if member.name.startswith("M_") and member != TypeId.M_EI_NA_1}
    covered = [type_id for family in FAMILIES.values() for type_id in family.types]
    assert sorted(covered) == sorted(monitor)


VALUES = st.one_of(
    st.integers(-3, 4),
    st.integers(-(1 << 33), 1 << 33),
    st.booleans(),
    st.none(),
    st.floats(),
    st.floats(-2, 2),
)


@given(st.sampled_from(sorted(FAMILIES)), st.lists(VALUES, min_size=1, max_size=5), VALUES, st.integers(0, 5))
def test_bulk_write_matches_single_writes(name: str, some: list[Any], one: Any, times: int) -> None:
    family, values = FAMILIES[name], some if times < 3 else [one] * times
    columns = family.write_good(values)
    if columns is not None:
        assert list(zip(*columns, strict=True)) == [family.write(value, q.GOOD, 0) for value in values]


def test_common_families_support_bulk_write() -> None:
    for name in ("float", "scaled", "double", "bitstring", "counter"):
        assert FAMILIES[name].write_good([1, 2, 3]) is not None


@pytest.mark.parametrize(
    ("name", "value"),
    [("single", 2), ("double", 4), ("step", 64), ("scaled", 32768), ("normalized", 1.0001), ("float", "x"),
     ("float", 1e39), ("float", float("nan")),
     ("bitstring", -1), ("counter", "x"), ("packed_single", 65536), ("protection_event", -1),
     ("scaled", float("nan")), ("scaled", float("inf"))],
)  # fmt: skip
def test_value_that_does_not_fit_is_rejected(name: str, value: object) -> None:
    with pytest.raises(ValueError, match=r"found .*expected"):
        FAMILIES[name].write(value, 0, 0)  # type: ignore[arg-type]  # some are no values on purpose
