"""SenML: packs resolved according to RFC 8428 give the values that were read, and valid records are accepted
as commands.
"""

from __future__ import annotations

import json
import math
import re
from typing import Any

import cbor2
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import BAD, COMM_LOST, UNCERTAIN, describe
from gateway.pipeline.translate.commands.command import (
    CommandMap,
    CommandSpec,
    ParsedCommand,
    RejectedCommand,
    compile_command_rule,
)
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.payload import Format, TimeUnit, sanitise
from gateway.pipeline.translate.plans.plan import Plan, compile_rule
from gateway.pipeline.translate.rule import INFLUX_FIELDS, RuleSpec

RECEIVED = 1_700_000_000_123_456_789
LOST = BAD | COMM_LOST
LABELS = {-1: "bver", -2: "bn", -3: "bt", -4: "bu", 0: "n", 1: "u", 2: "v", 3: "vs", 4: "vb", 6: "t", 8: "vd"}


def layout_of(**types: ValueType) -> Layout:
    units = {"temp": "°C", "load": "%"}
    points = [Point(device="p1", tag=tag, type=kind, unit=units.get(tag, "")) for tag, kind in types.items()]
    return Layout(device="p1", scan="fast", points=points, attributes={"area": "h1"})


LAYOUT = layout_of(temp=ValueType.FLOAT, load=ValueType.INT, on=ValueType.BOOL)
MIXED = layout_of(temp=ValueType.FLOAT, name=ValueType.STRING, blob=ValueType.BYTES)


def plan(layout: Layout = LAYOUT, **rule: Any) -> Plan:
    given_rule: dict[str, Any] = {"topic": "{device}", "fields": INFLUX_FIELDS, "format": Format.SENML} | rule
    compiled = compile_rule(RuleSpec(**given_rule), layout, gateway="gw1", site="north")
    assert compiled is not None
    return compiled


def batch(*values: Value, layout: Layout = LAYOUT, **columns: Any) -> Batch:
    fields: dict[str, Any] = {"values": values, "layout": layout, "received_ns": RECEIVED}
    return Batch(**(fields | columns))


def resolve_records(payload: bytes, form: Format = Format.SENML) -> list[tuple[str, Any, str, float]]:
    """Return (name, value, unit, time) for each record, resolved according to §4.6."""
    if form is Format.SENML:
        records = json.loads(payload)
    else:
        records = [
            {LABELS[label]: content for label, content in record.items()} for record in cbor2.loads(payload)
        ]
    base: dict[str, Any] = {}
    rows: list[tuple[str, Any, str, float]] = []
    for record in records:
        base |= {label: content for label, content in record.items() if label.startswith("b")}
        name = base.get("bn", "") + record.get("n", "")
        assert re.fullmatch(r"[A-Za-z0-9][-A-Za-z0-9:./_]*", name)
        [value] = [record[label] for label in ("v", "vs", "vb", "vd") if label in record]
        rows.append((name, value, record.get("u", ""), base.get("bt", 0) + record.get("t", 0)))
    return rows


def test_units_come_from_the_registry_and_percent_is_omitted() -> None:
    [(_, payload)] = plan().messages(batch(21.5, 40, True))
    assert resolve_records(payload) == [
        ("gw1/p1/temp", 21.5, "Cel", 1700000000.123),
        ("gw1/p1/load", 40, "", 1700000000.123),  # in SenML, "%" is a ratio, so 40 would mean 4,000 %
        ("gw1/p1/on", True, "", 1700000000.123),
        ("gw1/p1/ts", "gateway", "", 1700000000.123),
    ]


def test_each_record_has_its_own_time_at_the_requested_precision() -> None:
    times = (1_699_999_999_500_000_001, None)
    [(_, payload)] = plan(time=TimeUnit.NS).messages(batch(1.0, 2, columns=(0, 1), source_time_ns=times))
    assert b'"n":"temp","u":"Cel","v":1.0,"t":1699999999.500000001}' in payload
    assert b'"n":"load_ts","vs":"gateway","t":1700000000.123456789}' in payload


def test_time_is_omitted_if_the_clock_was_never_set() -> None:
    [(_, payload)] = plan().messages(batch(1.0, 2, True, received_ns=5 * 10**9))
    assert {time for _, _, _, time in resolve_records(payload)} == {0}


def test_bytes_and_strings_are_encoded() -> None:
    for form, octets in ((Format.SENML, "-_8"), (Format.SENML_CBOR, b"\xfb\xff")):
        [(_, payload)] = plan(MIXED, format=form).messages(batch(1.0, 'a"b', b"\xfb\xff", layout=MIXED))
        assert [value for _, value, _, _ in resolve_records(payload, form)] == [1.0, 'a"b', octets, "gateway"]


def test_names_come_from_a_template_and_obey_senml() -> None:
    [(_, payload)] = plan(base_name="urn:dev:ops:{gateway}-{area}:").messages(batch(1.0, 2, True))
    assert resolve_records(payload)[0][0] == "urn:dev:ops:gw1-h1:temp"
    for base_name, message in (("{device} ", "'p1 temp'"), ("{no}", "{no} in '{no}'"), ("/", "'/temp'")):
        with pytest.raises(RuleError, match=re.escape(message)):
            plan(base_name=base_name)
    with pytest.raises(RuleError, match="the name 'temp_q' for q of 'temp' and for the tag 'temp_q'"):
        plan(layout_of(temp=ValueType.FLOAT, temp_q=ValueType.INT))


def test_rules_that_senml_cannot_represent_are_rejected() -> None:
    for rule, message in (
        ({"time": TimeUnit.RFC3339}, "rfc3339 in SenML"),
        ({"fields": (("v", "value"), ("n", "seq"))}, "seq in SenML"),
    ):
        with pytest.raises(RuleError, match=message):
            plan(**rule)


QUALITIES = st.sampled_from([0, 0, LOST, UNCERTAIN])
NUMBERS = st.floats() | st.none() | st.integers(-(2**63), 2**64 - 1)


@given(
    st.lists(
        st.tuples(st.integers(0, 2), NUMBERS, QUALITIES, st.none() | st.integers(2**58, 2**60)), max_size=6
    ),
    st.sampled_from(["{device}", "{device}/{tag}"]),
    st.sampled_from([Format.SENML, Format.SENML_CBOR]),
)
def test_no_row_is_lost_invented_or_changed(
    rows: list[tuple[int, Value, int, int | None]], topic: str, form: Format
) -> None:
    columns, values, qualities, times = zip(*rows, strict=True) if rows else ((), (), (), ())
    messages = plan(topic=topic, format=form).messages(
        batch(*values, columns=columns, quality=qualities, source_time_ns=times)
    )
    records = [record for _, payload in messages for record in resolve_records(payload, form)]
    expected_values: list[tuple[str, Any]] = []
    for column, value, quality, _ in rows:
        name = f"gw1/p1/{LAYOUT.points[column].tag}"
        value, quality = sanitise(value, quality)
        expected_values += [] if value is None else [(name, value)]
        expected_values += [(f"{name}_q", describe(quality))] if quality or "{tag}" in topic else []
    assert [(name, value) for name, value, _, _ in records if not name.endswith("ts")] == expected_values
    if "{tag}" in topic:  # each row with its time
        actual_times = [time for name, _, _, time in records if name.endswith("_ts")]
        expected = [(RECEIVED if time is None else time) // 10**6 / 1000 for time in times]
        assert all(
            math.isclose(actual, other, rel_tol=1e-15)
            for actual, other in zip(actual_times, expected, strict=True)
        )


POINT = Layout(
    device="p1", scan="", points=[Point(device="p1", tag="sp", type=ValueType.FLOAT, writable=True)]
)


def commands(form: Format = Format.SENML) -> CommandMap:
    return compile_command_rule(
        CommandSpec(topic="{device}/{tag}", format=form), [POINT], gateway="", site=""
    )


def test_a_record_is_a_command() -> None:
    payload = b'[{"bn":"urn:dev:ow:10e2073a:","n":"sp","u":"Cel","v":23.1,"t":1700000000.5,"id":"a","ttl":5}]'
    parsed = commands().parse(b"p1/sp", payload)
    assert isinstance(parsed, ParsedCommand)
    assert (parsed.value, parsed.id, parsed.issued_ns, parsed.ttl_ns) == (
        23.1,
        "a",
        1_700_000_000_500_000_000,
        5 * 10**9,
    )
    packed = commands(Format.SENML_CBOR).parse(b"p1/sp", cbor2.dumps([{-5: 20, 0: "sp", 2: 3.1}]))
    assert isinstance(packed, ParsedCommand)
    assert packed.value == 23.1


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        ("5", "found 5, expected a list of one SenML record"),
        ('[{"v":1},{"v":2}]', "found 2 records"),
        ('[{"n":"sp"}]', "found no value, expected one of v, vs, vb, vd"),
        ('[{"v":1,"vb":true}]', "found v and vb"),
        ('[{"n":"other","v":1}]', "found a record for 'other', expected a record for p1/sp"),
        ('[{"v":1,"must_":2}]', "found 'must_'"),
        ('[{"v":1,"bver":11}]', "SenML version 11, expected 10"),
        ('[{"v":1,"t":20}]', "found the relative time 20"),
        ('[{"v":1,"s":20}]', "found a sum"),
        ('[{"v":"1"}]', "found '1' as v, expected a number"),
        ('[{"vs":1}]', "found 1 as vs"),
        ('[{"vd":"a"}]', "URL-safe base64"),
        ('[{"vb":true}]', "found true, expected a number"),
        ('[{"v":1,"n":5}]', "found 5 as n, expected a string"),
        ('[{"v":1,"id":5}]', "found id 5"),
    ],
)
def test_invalid_records_are_rejected(payload: str, reason: str) -> None:
    parsed = commands().parse(b"p1/sp", payload.encode())
    assert isinstance(parsed, RejectedCommand)
    assert reason in parsed.reason


def test_a_record_for_another_point_is_rejected() -> None:
    """This holds even if one name is a suffix of the other."""
    layouts = [
        Layout(
            device=device,
            scan="",
            points=[Point(device=device, tag=tag, type=ValueType.FLOAT) for tag in tags],
        )
        for device, tags in (("p1", ("sp", "max_sp", "tsp")), ("p2", ("sp",)))
    ]
    rule = CommandSpec(topic="{device}/{tag}", format=Format.SENML)
    compiled = compile_command_rule(rule, layouts, gateway="", site="")
    for name, is_meant in (
        ("gw/p1/sp", True), ("p1-sp", True), ("urn:dev:ow:10:sp", True), ("sp", True),
        ("gw/p1/max_sp", False), ("tsp", False), ("gw/p2/sp", False),
    ):  # fmt: skip
        parsed = compiled.parse(b"p1/sp", json.dumps([{"n": name, "v": 1}]).encode())
        assert isinstance(parsed, ParsedCommand) is is_meant, name


def test_duplicate_labels_in_cbor_are_rejected() -> None:
    parsed = commands(Format.SENML_CBOR).parse(b"p1/sp", cbor2.dumps([{2: 1, "v": 2}]))
    assert isinstance(parsed, RejectedCommand)
    assert "a duplicate key" in parsed.reason
