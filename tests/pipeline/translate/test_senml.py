"""SenML: what RFC 8428 makes of our packs is what was read, and what it allows is understood as a command."""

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
from gateway.pipeline.translate.command import (
    CommandMap,
    CommandSpec,
    ParsedCommand,
    Refusal,
    compile_command_rule,
)
from gateway.pipeline.translate.faults import RuleError
from gateway.pipeline.translate.payload import Format, TimeUnit, honest
from gateway.pipeline.translate.plan import Plan, compile_rule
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
    made = compile_rule(RuleSpec(**given_rule), layout, gateway="gw1", site="north")
    assert made is not None
    return made


def batch(*values: Value, layout: Layout = LAYOUT, **columns: Any) -> Batch:
    given: dict[str, Any] = {"values": values, "layout": layout, "received_ns": RECEIVED}
    return Batch(**(given | columns))


def resolved(payload: bytes, form: Format = Format.SENML) -> list[tuple[str, Any, str, float]]:
    """(name, value, unit, time) of each record, as §4.6 says."""
    if form is Format.SENML:
        records = json.loads(payload)
    else:
        records = [{LABELS[label]: one for label, one in record.items()} for record in cbor2.loads(payload)]
    base: dict[str, Any] = {}
    found: list[tuple[str, Any, str, float]] = []
    for record in records:
        base |= {label: one for label, one in record.items() if label.startswith("b")}
        name = base.get("bn", "") + record.get("n", "")
        assert re.fullmatch(r"[A-Za-z0-9][-A-Za-z0-9:./_]*", name)
        [value] = [record[label] for label in ("v", "vs", "vb", "vd") if label in record]
        found.append((name, value, record.get("u", ""), base.get("bt", 0) + record.get("t", 0)))
    return found


def test_units_are_those_of_the_registry_where_a_percentage_is_none() -> None:
    [(_, payload)] = plan().messages(batch(21.5, 40, True))
    assert resolved(payload) == [
        ("gw1/p1/temp", 21.5, "Cel", 1700000000.123),
        ("gw1/p1/load", 40, "", 1700000000.123),  # "%" would say that it is 40 times the whole
        ("gw1/p1/on", True, "", 1700000000.123),
        ("gw1/p1/ts", "gateway", "", 1700000000.123),
    ]


def test_times_of_their_own_and_as_exact_as_asked() -> None:
    times = (1_699_999_999_500_000_001, None)
    [(_, payload)] = plan(time=TimeUnit.NS).messages(batch(1.0, 2, columns=(0, 1), source_time_ns=times))
    assert b'"n":"temp","u":"Cel","v":1.0,"t":1699999999.500000001}' in payload
    assert b'"n":"load_ts","vs":"gateway","t":1700000000.123456789}' in payload


def test_a_clock_that_was_never_set_says_no_time() -> None:
    [(_, payload)] = plan().messages(batch(1.0, 2, True, received_ns=5 * 10**9))
    assert {time for _, _, _, time in resolved(payload)} == {0}


def test_octets_and_texts() -> None:
    for form, octets in ((Format.SENML, "-_8"), (Format.SENML_CBOR, b"\xfb\xff")):
        [(_, payload)] = plan(MIXED, format=form).messages(batch(1.0, 'a"b', b"\xfb\xff", layout=MIXED))
        assert [value for _, value, _, _ in resolved(payload, form)] == [1.0, 'a"b', octets, "gateway"]


def test_names_come_from_a_template_and_obey_senml() -> None:
    [(_, payload)] = plan(base_name="urn:dev:ops:{gateway}-{area}:").messages(batch(1.0, 2, True))
    assert resolved(payload)[0][0] == "urn:dev:ops:gw1-h1:temp"
    for wrong, found in (("{device} ", "'p1 temp'"), ("{no}", "{no} in '{no}'"), ("/", "'/temp'")):
        with pytest.raises(RuleError, match=re.escape(found)):
            plan(base_name=wrong)
    with pytest.raises(RuleError, match="the name 'temp_q' for q of 'temp' and for the tag 'temp_q'"):
        plan(layout_of(temp=ValueType.FLOAT, temp_q=ValueType.INT))


def test_rules_that_senml_cannot_follow() -> None:
    for rule, found in (
        ({"time": TimeUnit.RFC3339}, "rfc3339 in SenML"),
        ({"fields": (("v", "value"), ("n", "seq"))}, "seq in SenML"),
    ):
        with pytest.raises(RuleError, match=found):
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
    made = plan(topic=topic, format=form).messages(
        batch(*values, columns=columns, quality=qualities, source_time_ns=times)
    )
    told = [record for _, payload in made for record in resolved(payload, form)]
    wanted: list[tuple[str, Any]] = []
    for column, value, quality, _ in rows:
        name = f"gw1/p1/{LAYOUT.points[column].tag}"
        value, quality = honest(value, quality)
        wanted += [] if value is None else [(name, value)]
        wanted += [(f"{name}_q", describe(quality))] if quality or "{tag}" in topic else []
    assert [(name, value) for name, value, _, _ in told if not name.endswith("ts")] == wanted
    if "{tag}" in topic:  # each row with its time
        shown = [time for name, _, _, time in told if name.endswith("_ts")]
        expected = [(RECEIVED if time is None else time) // 10**6 / 1000 for time in times]
        assert all(
            math.isclose(one, other, rel_tol=1e-15) for one, other in zip(shown, expected, strict=True)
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
    found = commands().backward(b"p1/sp", payload)
    assert isinstance(found, ParsedCommand)
    assert (found.value, found.id, found.issued_ns, found.ttl_ns) == (
        23.1,
        "a",
        1_700_000_000_500_000_000,
        5 * 10**9,
    )
    packed = commands(Format.SENML_CBOR).backward(b"p1/sp", cbor2.dumps([{-5: 20, 0: "sp", 2: 3.1}]))
    assert isinstance(packed, ParsedCommand)
    assert packed.value == 23.1


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        ("5", "found 5, expected a list of one SenML record"),
        ('[{"v":1},{"v":2}]', "found 2 records"),
        ('[{"n":"sp"}]', "found no value, expected one of v, vs, vb, vd"),
        ('[{"v":1,"vb":true}]', "found v and vb"),
        ('[{"n":"other","v":1}]', "found a record of 'other', expected one of p1/sp"),
        ('[{"v":1,"must_":2}]', "found 'must_'"),
        ('[{"v":1,"bver":11}]', "SenML of version 11, expected 10"),
        ('[{"v":1,"t":20}]', "found the time 20, relative to now"),
        ('[{"v":1,"s":20}]', "found a sum"),
        ('[{"v":"1"}]', "found '1' as v, expected a number"),
        ('[{"vs":1}]', "found 1 as vs"),
        ('[{"vd":"a"}]', "base64 of the URL alphabet"),
        ('[{"vb":true}]', "found true, expected a number"),
        ('[{"v":1,"n":5}]', "found 5 as n, expected a text"),
        ('[{"v":1,"id":5}]', "found id 5"),
    ],
)
def test_records_that_are_no_command(payload: str, reason: str) -> None:
    found = commands().backward(b"p1/sp", payload.encode())
    assert isinstance(found, Refusal)
    assert reason in found.reason


def test_a_record_of_another_point_is_not_obeyed() -> None:
    """Also where one name ends as the other does."""
    layouts = [
        Layout(
            device=device,
            scan="",
            points=[Point(device=device, tag=tag, type=ValueType.FLOAT) for tag in tags],
        )
        for device, tags in (("p1", ("sp", "max_sp", "tsp")), ("p2", ("sp",)))
    ]
    rule = CommandSpec(topic="{device}/{tag}", format=Format.SENML)
    made = compile_command_rule(rule, layouts, gateway="", site="")
    for name, is_meant in (
        ("gw/p1/sp", True), ("p1-sp", True), ("urn:dev:ow:10:sp", True), ("sp", True),
        ("gw/p1/max_sp", False), ("tsp", False), ("gw/p2/sp", False),
    ):  # fmt: skip
        found = made.backward(b"p1/sp", json.dumps([{"n": name, "v": 1}]).encode())
        assert isinstance(found, ParsedCommand) is is_meant, name


def test_labels_said_twice_in_cbor() -> None:
    found = commands(Format.SENML_CBOR).backward(b"p1/sp", cbor2.dumps([{2: 1, "v": 2}]))
    assert isinstance(found, Refusal)
    assert "a name twice" in found.reason
