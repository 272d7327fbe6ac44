"""Parsing command messages, and that every published value can be parsed as a command."""

from __future__ import annotations

import json
from typing import Any

import cbor2
import msgpack
import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from gateway.core.batch import Batch
from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.translate.command_value import InvalidPayloadError, value_from_json, value_from_text
from gateway.pipeline.translate.commands.command import (
    CommandSpec,
    ParsedCommand,
    RejectedCommand,
    build_reply,
    check_command_rule,
)
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.payload import OBJECT_FORMATS, Format, label_of
from gateway.pipeline.translate.plans.plan import compile_rule
from gateway.pipeline.translate.rule import RuleSpec
from tests.pipeline.translate.command_rig import LAYOUT, MAP, MAPS, RAW_MAP, SPEC, TAGS, command_map, parse

READERS = {Format.CBOR: cbor2.loads, Format.MSGPACK: msgpack.unpackb}


def test_a_bare_value_is_a_command() -> None:
    assert parse("sp", b"20.5") == ParsedCommand(
        device="p1",
        tag="sp",
        value=20.5,
        id=None,
        issued_ns=None,
        ttl_ns=None,
        reply_topic=b"plant/north/p1/sp/ack",
    )
    assert MAP.filters == ("plant/north/+/+/set",)


def test_an_object_can_carry_id_and_time() -> None:
    parsed = parse("on", b'{"id":"a-1","v":true,"t":1700000000123,"ttl":2.5}')
    assert isinstance(parsed, ParsedCommand)
    assert (parsed.id, parsed.value) == ("a-1", True)
    assert (parsed.issued_ns, parsed.ttl_ns) == (1_700_000_000_123_000_000, 2_500_000_000)


FLAGS = Point(
    device="p1",
    tag="alarms",
    type=ValueType.INT,
    writable=True,
    flags=((0, "hot"), (3, "low, oil"), (4, "low")),
)


@pytest.mark.parametrize(
    ("text", "value"), [("hot", 1), ("low, oil, hot", 9), ("bit 7, hot", 129), ("", 0), ("hot, hot", 1)]
)
def test_flag_labels_are_converted_to_a_number(text: str, value: int) -> None:
    flags = msgspec.structs.replace(FLAGS, flags=FLAGS.flags[:2])
    assert value_from_json(flags, text) == value
    assert not text or value_from_text(flags, text.encode()) == value
    assert value_from_text(flags, b"9") == 9


@pytest.mark.parametrize("text", ["cold", "hot,", "hot low", "bit 64", "low, oil"])
def test_unknown_or_ambiguous_flag_labels_are_rejected(text: str) -> None:
    with pytest.raises(
        InvalidPayloadError, match=r"expected flag labels \('hot', 'low, oil', 'low'\) joined by"
    ):
        value_from_json(FLAGS, text)


@given(
    st.dictionaries(st.integers(0, 63), st.text(min_size=1, max_size=4), max_size=5),
    st.integers(0, 2**64 - 1),
)
def test_flag_labels_round_trip_or_are_rejected(texts: dict[int, str], value: int) -> None:
    point = msgspec.structs.replace(FLAGS, flags=tuple(texts.items()) or ((0, "hot"),))
    label = label_of(point, value)
    assert label is not None
    try:
        assert value_from_json(point, label) == value
    except InvalidPayloadError:
        assert len({*texts.values()}) < len(texts) or any(
            "," in text or "bit" in text for text in texts.values()
        )


@pytest.mark.parametrize(
    ("tag", "payload", "value"),
    [
        ("on", b"1", True),
        ("on", b"0", False),
        ("on", b"1.0", True),
        ("on", b"false", False),
        ("level", b"5.0", 5),
        ("level", b"-9223372036854775808", -(2**63)),
        ("level", b"18446744073709551615", 2**64 - 1),
        ("sp", b"5", 5.0),
        ("sp", b"0", 0.0),
        ("sp", b"1e3", 1000.0),
        ("name", b'"5"', "5"),
        ("name", b'""', ""),
        ("blob", b'"/wA="', b"\xff\x00"),
        ("mode", b'"auto"', 1),
        ("mode", b"7", 7),
        ("valve", b'"open"', True),
        ("valve", b"false", False),
        ("level", b" \n5\t", 5),
    ],
)
def test_values_of_each_type(tag: str, payload: bytes, value: Value) -> None:
    parsed = parse(tag, payload)
    assert isinstance(parsed, ParsedCommand)
    assert parsed.value == value
    assert type(parsed.value) is type(value)


@pytest.mark.parametrize(
    ("tag", "payload", "reason"),
    [
        ("on", b"2", "found 2, expected true or false (or 1 or 0)"),
        ("on", b'"yes"', "found 'yes', expected true or false"),
        ("level", b"5.5", "found 5.5, expected an integer"),
        ("level", b"true", "found true, expected an integer"),
        ("level", b"18446744073709551616", "expected -9223372036854775808 to 18446744073709551615"),
        ("level", b"1e999", "found inf, expected an integer"),
        ("level", b"9" * 400, "expected -9223372036854775808 to 18446744073709551615"),
        ("level", b"9" * 5000, "found a number with too many digits"),
        ("sp", b"NaN", "found NaN, which is not JSON"),
        ("sp", b"-Infinity", "found -Infinity, which is not JSON"),
        ("sp", b"1e999", "outside the 64-bit floating-point range"),
        ("sp", b"9" * 400, "outside the 64-bit floating-point range"),
        ("sp", b"true", "found true, expected a number"),
        ("sp", b"null", "found null, expected a number"),
        ("sp", b'"20,5"', "found '20,5', expected a number"),
        ("sp", b"20,5", "which is not JSON (character 3: Extra data)"),
        ("sp", b"", "found '', which is not JSON"),
        ("sp", b"\xff", "found bytes that are not UTF-8 at 0"),
        ("sp", b"[1]", "found a list, expected a number"),
        ("sp", b'{"v":{}}', "found an object, expected a number"),
        ("sp", b"{}", 'found no "v"'),
        ("sp", b'{"v":1,"v":2}', "found the key 'v' twice"),
        (
            "sp",
            b'{"v":1,"tll":2}',
            "found 'tll', expected one of id, v, t, ttl, op, duration (did you mean 'ttl'?)",
        ),
        ("sp", b'{"v":1,"id":5}', "found id 5, expected printable text"),
        ("sp", b'{"v":1,"id":""}', "found id ''"),
        ("sp", b'{"v":1,"t":-1}', "found t -1, expected milliseconds"),
        ("sp", b'{"v":1,"t":true}', "found t true"),
        ("sp", b'{"v":1,"ttl":0}', "found ttl 0, expected more than 0 and at most 86400 seconds"),
        ("sp", b"[" * 60_000, "nested too deeply"),
        ("sp", b" " * 70_000, "found 70000 bytes, expected at most 65536"),
        ("name", b'"\\ud800"', "a lone surrogate"),
        ("blob", b'"?"', "expected base64 text"),
        (
            "mode",
            b'"aut"',
            "expected one of 'off', 'auto', 'both', 'both', or an integer (did you mean 'auto'?)",
        ),
        ("mode", b'"both"', "found 'both', which means 2 and 3, expected the number"),
    ],
)
def test_invalid_command_error_says_what_was_found_and_expected(
    tag: str, payload: bytes, reason: str
) -> None:
    parsed = parse(tag, payload)
    assert isinstance(parsed, RejectedCommand), parsed
    assert reason in parsed.reason
    assert parsed.reason.startswith(f"p1/{tag}: ")
    assert parsed.reply_topic == f"plant/north/p1/{tag}/ack".encode()


def test_rejection_keeps_the_id_for_the_reply() -> None:
    parsed = parse("level", b'{"id":"a-1","v":5.5}')
    assert isinstance(parsed, RejectedCommand)
    assert parsed.id == "a-1"


def test_unknown_tag_gets_a_reply_but_another_gateways_device_does_not() -> None:
    unknown_tag = MAP.parse(b"plant/north/p1/levle/set", b"1")
    assert isinstance(unknown_tag, RejectedCommand)
    assert unknown_tag.reply_topic == b"plant/north/p1/levle/ack"
    assert "did you mean 'level'?" in unknown_tag.reason
    for topic in (b"plant/north/p2/sp/set", b"elsewhere", b"\xff\xfe"):
        foreign = MAP.parse(topic, b"1")
        assert isinstance(foreign, RejectedCommand)
        assert foreign.reply_topic is None


@pytest.mark.parametrize(
    ("tag", "payload", "value"),
    [
        ("on", b"true", True),
        ("level", b"5", 5),
        ("sp", b"0.5", 0.5),
        ("name", b'"', '"'),
        ("blob", b"\xff", b"\xff"),
        ("mode", b"auto", 1),
    ],
)
def test_raw_payloads(tag: str, payload: bytes, value: Value) -> None:
    parsed = parse(tag, payload, RAW_MAP)
    assert isinstance(parsed, ParsedCommand)
    assert parsed.value == value


@pytest.mark.parametrize(
    ("tag", "payload"), [("sp", b""), ("name", b""), ("sp", b"x"), ("sp", b"\xff"), ("on", b"[]")]
)
def test_invalid_raw_payloads_are_rejected(tag: str, payload: bytes) -> None:
    assert isinstance(parse(tag, payload, RAW_MAP), RejectedCommand)


def test_number_takes_precedence_over_a_numeric_label() -> None:
    """`raw` publishes the number, so "1" means 1, even if the label "1" stands for 0."""
    tap = Point(device="p1", tag="tap", type=ValueType.INT, labels=((0, "1"), (1, "2"), (2, "high")))
    assert [value_from_text(tap, text) for text in (b"0", b"1", b"2", b"high")] == [0, 1, 2, 2]


def test_invalid_rules_are_rejected() -> None:
    assert [p.path for p in check_command_rule(CommandSpec(topic="p/{device}/set"))] == [("topic",)]
    assert [p.path for p in check_command_rule(CommandSpec(topic="p/{tag}", reply="p/{tga}"))] == [("reply",)]
    other = Layout(device="p2", scan="", points=[Point(device="p2", tag="sp", type=ValueType.INT)])
    with pytest.raises(RuleError, match="'c/sp' for p1/sp and for p2/sp"):
        command_map(CommandSpec(topic="c/{tag}"), LAYOUT, other)
    with pytest.raises(RuleError, match="'c/p1/on', which is also a command topic"):
        command_map(CommandSpec(topic="c/{device}/{tag}", reply="c/{device}/{tag}"))


def test_device_in_two_scan_classes_accepts_all_its_tags() -> None:
    slow = Layout(device="p1", scan="slow", points=[Point(device="p1", tag="hours", type=ValueType.INT)])
    commands = command_map(SPEC, LAYOUT, slow)
    parsed = commands.parse(b"plant/north/p1/huors/set", b"1")
    assert isinstance(parsed, RejectedCommand)
    assert "did you mean 'hours'?" in parsed.reason
    assert len(commands) == len(TAGS) + 1


def test_replies_are_deterministic() -> None:
    done = CommandResult(id="a", outcome=Outcome.VERIFIED, value=20.5)
    assert build_reply(done, now_ns=5_999_999) == b'{"id":"a","outcome":"verified","v":20.5,"t":5}'
    no = CommandResult(id="", outcome=Outcome.REJECTED, reason="read-only")
    assert build_reply(no, now_ns=0) == b'{"id":"","outcome":"rejected","reason":"read-only","t":0}'


# --- properties -------------------------------------------------------------

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=5),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(["id", "v", "t", "ttl", "x"]), inner)
    ),
    max_leaves=6,
)


@given(
    st.sampled_from(sorted(TAGS)), st.binary(max_size=40) | JSON.map(lambda found: json.dumps(found).encode())
)
@example("level", b"\xef\xbb\xbf5")
def test_any_bytes_give_a_command_or_a_rejection(tag: str, payload: bytes) -> None:
    for using in MAPS.values():
        parsed = parse(tag, payload, using)
        if isinstance(parsed, RejectedCommand):
            assert parsed.reason
            assert len(parsed.reason) < 700
        else:
            assert parsed.value is not None


VALUES: dict[ValueType, st.SearchStrategy[Any]] = {
    ValueType.BOOL: st.booleans(),
    ValueType.INT: st.integers(-(2**63), 2**64 - 1),
    ValueType.FLOAT: st.floats(allow_nan=False, allow_infinity=False),
    ValueType.STRING: st.text(max_size=12),
    ValueType.BYTES: st.binary(max_size=12),
}


@given(
    st.data(), st.sampled_from(sorted(TAGS)), st.sampled_from(sorted({Format.RAW, *OBJECT_FORMATS}, key=str))
)
def test_published_value_parses_as_a_command(data: st.DataObject, tag: str, form: Format) -> None:
    value = data.draw(VALUES[TAGS[tag]])
    if form is Format.RAW and value in ("", b""):
        return  # `raw` cannot represent an empty string: an empty payload means a bad value
    rule = RuleSpec(topic="{device}/{tag}", match=(f"p1/{tag}",), format=form)
    plan = compile_rule(rule, LAYOUT, gateway="gw1", site="north")
    assert plan is not None
    column = LAYOUT.index[tag]
    [(_, payload)] = plan.messages(Batch(layout=LAYOUT, values=(value,), columns=(column,), received_ns=0))
    if form is Format.JSON:
        payload = json.dumps({"v": json.loads(payload)["v"]}, ensure_ascii=data.draw(st.booleans())).encode()
    elif form in OBJECT_FORMATS:
        fields = {"v": READERS[form](payload)["v"]}
        payload = cbor2.dumps(fields) if form is Format.CBOR else msgpack.packb(fields)
    parsed = parse(tag, payload, MAPS[form])
    assert isinstance(parsed, ParsedCommand), parsed
    assert repr(parsed.value) == repr(value)


@pytest.mark.parametrize(
    ("form", "payload", "reason"),
    [
        (Format.MSGPACK, "c1", "not MessagePack"),
        (Format.MSGPACK, "82a17601a17602", "a duplicate key"),
        (Format.MSGPACK, "8101c0", "found 1, expected one of id, v, t, ttl"),
        (Format.MSGPACK, "cb7ff8000000000000", "expected an integer"),
        (Format.MSGPACK, "0101", "not MessagePack"),
        (Format.CBOR, "a2617601617602", "not CBOR"),
        (Format.CBOR, "0101", "extra bytes after"),
        (Format.CBOR, "c24101", "not CBOR"),
        (Format.CBOR, "f7", "of type UndefinedType"),
        (Format.CBOR, "81" * 100 + "01", "not CBOR"),
        (Format.CBOR, "d81c81d81d00", "not CBOR"),
        (Format.CBOR, "f97e00", "expected an integer"),
        (Format.CBOR, "c4821b00000000ffffffff01", "expected a finite number"),
        (Format.CBOR, "44deadbeef", "found 4 bytes, expected an integer"),
    ],
)
def test_invalid_binary_payloads_are_rejected(form: Format, payload: str, reason: str) -> None:
    parsed = parse("level", bytes.fromhex(payload), MAPS[form])
    assert isinstance(parsed, RejectedCommand)
    assert reason in parsed.reason


def test_binary_commands_use_the_same_keys_as_json() -> None:
    fields = {"id": "a-17", "v": 1500.5, "t": 1_700_000_000_123, "ttl": 5}
    for form, payload in ((Format.CBOR, cbor2.dumps(fields)), (Format.MSGPACK, msgpack.packb(fields))):
        parsed = parse("sp", payload, MAPS[form])
        assert isinstance(parsed, ParsedCommand)
        assert (parsed.id, parsed.value, parsed.ttl_ns) == ("a-17", 1500.5, 5_000_000_000)
        assert parsed.issued_ns == 1_700_000_000_123_000_000


def test_a_format_without_commands_is_rejected() -> None:
    [problem] = check_command_rule(CommandSpec(topic="{device}/{tag}", format=Format.INFLUX))
    assert "commands in influx" in problem.found
