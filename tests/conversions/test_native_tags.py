"""The tag key `native`: the drivers' types, dates, `gateway check`, new tags and stored layouts."""

from __future__ import annotations

import json

import msgspec
import pytest

from gateway.config.editing.native_tags import with_native_key
from gateway.config.editing.operations import Operation
from gateway.config.editing.workspace import Workspace
from gateway.config.tag import Tag
from gateway.config.tags.tag_spec import point_of
from gateway.core import quality as q
from gateway.core.native_type import Element, NativeType
from gateway.core.point import ValueType
from gateway.pipeline.plan.kinds import kinds
from tests.conversions.checking import check_output

ADDRESSES = {"s7": "DB1.0.0", "logix": "Tag", "modbus": "hr:0", "sparkplug": "m", "opcua": "ns=2;i=1"}
BERLIN = {"time_zone": "Europe/Berlin"}


def tag_of(driver, kind, **keys):
    model = kinds().drivers[driver].tag
    return model.model_validate({"at": ADDRESSES[driver], "type": kind, "native": True, **keys})


@pytest.mark.parametrize(
    ("driver", "kind", "keys", "native"),
    [
        ("s7", "ULInt", {}, NativeType(Element.UINT64)),
        ("s7", "Array[1..3] of LWord", {}, NativeType(Element.UINT64, 3)),
        ("s7", "Array[1..2, 1..3] of Int", {"scale": 0.1}, NativeType(Element.FLOAT, 2, (3,))),
        ("s7", "Array[1..2] of DTL", BERLIN, NativeType(Element.DATETIME, 2)),
        ("logix", "BOOL[128]", {}, NativeType(Element.BOOL, 128)),
        ("logix", "STRING[2]", {}, NativeType(Element.STRING, 2)),
        ("logix", "ULINT", {}, NativeType(Element.UINT64)),
        ("logix", "LDT", {}, NativeType(Element.DATETIME)),
        ("modbus", "uint64", {}, NativeType(Element.UINT64)),
        ("modbus", "unix32", {}, NativeType(Element.DATETIME)),
    ],
)
def test_the_key_selects_the_declared_type(driver, kind, keys, native):
    tag = tag_of(driver, kind, **keys)
    assert not list(tag.problems())
    assert point_of("d", "t", tag).native_type == native
    released = tag_of(driver, kind, native=False)
    point = point_of("d", "t", released)
    assert point.type is released.value_type()
    assert b"native" not in msgspec.msgpack.encode(point)  # the journal identifies layouts by their bytes


@pytest.mark.parametrize(
    ("driver", "kind", "keys", "expected"),
    [
        ("s7", "DTL", {}, "time_zone: with the zone"),
        ("modbus", "ymdhms", {}, "time_zone: with the zone"),
        ("s7", "DTL", {**BERLIN, "native": False}, "native: true as well"),
        ("s7", "TOD", BERLIN, "no time_zone"),
        ("s7", "Real", {}, "only applies to arrays"),
        ("s7", "ULInt", {"scale": 0.1}, "only applies to arrays"),
        ("logix", "REAL[2]", {"native": "int-array"}, "true"),
        ("logix", "LDT", {"scale": 2}, "only one of them"),
        ("opcua", "structure", {}, "float-array"),
        ("opcua", "int", {"native": "datetime"}, "uint64"),
    ],
)
def test_a_key_without_a_meaning_is_refused(driver, kind, keys, expected):
    [problem] = tag_of(driver, kind, **keys).problems()
    assert expected in problem.expected


@pytest.mark.parametrize(
    ("driver", "kind", "keys", "raw", "date"),
    [
        ("s7", "DTL", BERLIN, "2026-07-01T12:00:00.123456789", "2026-07-01T10:00:00.123456789Z"),
        ("s7", "Date", BERLIN, "2026-01-01", "2025-12-31T23:00:00Z"),
        ("s7", "Date", {"time_zone": "America/Santiago"}, "2024-09-08", "2024-09-08T04:00:00Z"),  # no 00:00
        ("modbus", "ti081", BERLIN, "2026-01-01T12:00:00.250", "2026-01-01T11:00:00.250Z"),
        ("logix", "LDT", {}, 10**18 + 1, "2001-09-09T01:46:40.000000001Z"),
        ("logix", "DT[1]", {}, [-1], ["1969-12-31T23:59:59.999999Z"]),
        ("sparkplug", "structure", {"native": "datetime-array"}, [10**12], ["2001-09-09T01:46:40Z"]),
    ],
)
def test_dates_convert_in_both_directions(driver, kind, keys, raw, date):
    conversion = tag_of(driver, kind, **keys).raw_conversion()
    assert conversion.read(raw) == (date, q.GOOD)
    assert conversion.write(date) == raw


@pytest.mark.parametrize(
    ("driver", "kind", "keys", "raw", "date"),
    [
        ("s7", "DTL", BERLIN, "2026-10-25T02:30:00", "2026-10-25T01:30:00Z"),  # it occurs twice
        ("s7", "DTL", BERLIN, "2026-03-29T02:30:00", "2026-03-01T02:30:00"),  # skipped; no zone
        ("s7", "Date", BERLIN, "2026-02-30", "2026-01-01T00:00:00Z"),
        ("logix", "DT", {}, 2**63 - 1, "2026-01-01T00:00:00.000000001Z"),
        ("logix", "LDT", {"invalid": [0]}, 0, "1970-01-01T01:00:00+01:00"),
    ],
)
def test_a_date_without_an_exact_equivalent_is_not_guessed(driver, kind, keys, raw, date):
    tag = tag_of(driver, kind, **keys)
    assert not list(tag.problems())
    assert tag.raw_conversion().read(raw) == (None, q.BAD | q.INVALID)
    with pytest.raises(ValueError, match="expected"):
        tag.raw_conversion().write(date)


def test_a_named_array_with_a_missing_element_is_not_good():
    conversion = tag_of("opcua", "structure", native="float-array").raw_conversion()
    assert conversion.read([1.5, None]) == ([1.5, None], q.UNCERTAIN | q.INVALID)


def test_a_plug_in_keeps_its_own_key_of_that_name():
    class OwnTag(Tag):
        native: str = ""

        def value_type(self):
            return ValueType.INT

    tag = OwnTag.model_validate({"native": "little-endian"})
    assert (list(tag.problems()), point_of("d", "t", tag).native_type) == ([], None)


def site(points, **keys):
    tags = {
        "total": {"at": "Total", "type": "ULINT", **keys},
        "bits": {"at": "B", "type": "BOOL[32]", **keys},
    }
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "links": {
            "plc": {"driver": "logix", "host": "127.0.0.1:1"},
            "ua": {"driver": "opcua", "role": "server", "listen": "127.0.0.1:0"},
        },
        "devices": {"d": {"link": "plc", "tags": tags}},
        "expose": [{"link": "ua", "points": points}],
    }


def test_check_names_the_key(tmp_path):
    output = check_output(tmp_path, site({"d/*": {}}))
    assert "leaves out: d/bits, expected native: true" in output
    assert "from 2^63: d/total, expected native: true" in output
    assert "or an array with native: true" in check_output(tmp_path, site({"d/bits": {}}))
    for config in site({"d/*": {}}, native=True), site({"d/total": {"type": "uint64"}}):
        assert "expected" not in check_output(tmp_path, config)


@pytest.mark.parametrize(
    ("op", "keys", "native"),
    [
        ("add", {"type": "REAL[3]"}, True),
        ("add", {"type": "LDT"}, True),
        ("add", {"type": "LDT", "range": [0, 1]}, None),
        ("add", {"type": "REAL[3]", "native": False}, False),
        ("add", {"type": "DINT"}, None),
        ("add", {"type": "TIMER[2]"}, None),
        ("add", {"type": "unknown"}, None),
        ("set", {"type": "REAL[3]"}, None),
    ],
)
def test_only_new_tags_get_the_key(tmp_path, op, keys, native):
    (tmp_path / "gateway.yaml").write_text(json.dumps(site({"d/*": {}})))
    workspace = Workspace(tmp_path / "gateway.yaml", {}, kinds())
    operation = Operation(op, ("devices", "d", "tags", "new"), {"at": "New", **keys})
    assert with_native_key(workspace, operation).value.get("native") is native
