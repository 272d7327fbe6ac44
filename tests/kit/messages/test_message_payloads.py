"""Payloads, paths, times, listing and templates."""

import json
import math
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import cbor2
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.kit.messages import listing, payloads
from gateway.kit.messages.fields import compile_fields
from gateway.kit.messages.listing import leaf_nodes, leaves
from gateway.kit.messages.models import MessageKeys, MessageTag
from gateway.kit.messages.paths import format_path, parse_path
from gateway.kit.messages.payloads import PayloadError, decode_payload, encode_payload
from gateway.kit.messages.templates import build_message, field_value, render_command, sample_record
from gateway.kit.messages.times import parse_time
from gateway.kit.messages.values import CONVERTERS, Flagged
from gateway.pipeline.translate.documents.json_document import parse_steps
from tests.support.declared_limits import reaches

STRUCTURED = ("json", "cbor", "msgpack")
SCALARS = st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.text(max_size=8)
CONTENT = st.recursive(
    SCALARS | st.floats(allow_nan=False),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=4), inner, max_size=3),
    max_leaves=8,
)


@pytest.mark.parametrize(
    ("payload", "payload_format", "content"),
    [
        (b'\xef\xbb\xbf{"a": 1}', "json", {"a": 1}),
        ('{"a": "°C"}'.encode("utf-16"), "json", {"a": "°C"}),
        (b'{"a": 1}\r\n\0', "json", {"a": 1}),
        (b'{"a": 18446744073709551617}', "json", {"a": 2**64 + 1}),
        (b'{"a": "\xb0C", "b": 1}', "json", {"a": "\udcb0C", "b": 1}),
        (b"\xef\xbb\xbf21.5\0", "plain", "21.5"),
        (bytes.fromhex("a26161016162820203"), "cbor", {"a": 1, "b": [2, 3]}),  # RFC 8949 appendix A
        (bytes.fromhex("c48221196ab3"), "cbor", 273.15),  # RFC 8949 §3.4.4
        (bytes.fromhex("c5822003"), "cbor", 1.5),
        (bytes.fromhex("d9d9f7a1616101"), "cbor", {"a": 1}),
        (b"\x82\xa7compact\xc3\xa6schema\x00", "msgpack", {"compact": True, "schema": 0}),
    ],
)
def test_payloads_as_devices_send_them(payload, payload_format, content):
    assert decode_payload(payload, payload_format) == content


@pytest.mark.parametrize("spelling", ["NaN", "nan", "-nan", "inf", "-Infinity", "1e999"])
def test_a_number_that_is_not_finite_leaves_the_other_fields_readable(spelling):
    content = decode_payload(f'{{"a": {spelling}, "b": "nan \\" inf", "c": 2}}'.encode())
    assert not math.isfinite(content.pop("a"))
    assert content == {"b": 'nan " inf', "c": 2}


@pytest.mark.parametrize(
    ("payload", "payload_format", "message"),
    [
        (b"", "json", "an empty payload"),
        (b"\xff\xfe", "json", "only the bytes FF FE, expected JSON"),
        (b"\r\n", "json", "only the bytes 0D 0A, expected JSON"),
        (b'{"a": 1', "json", "invalid JSON at character 8"),
        (b"ON\x1b", "json", r"'ON\\x1b', expected JSON; for other payloads, set `format`"),
        (b"9" * 5000, "json", "thousands of digits"),
        (b"\xff\xfe\x00", "plain", "invalid UTF-16"),
        (b"\x01\x02", "cbor", "more bytes"),
        (bytes.fromhex("d81c81d81d00"), "cbor", "invalid CBOR"),  # a list that contains itself
        (b"\x92\x01", "msgpack", "invalid MessagePack"),
    ],
    ids=range(10),
)
def test_an_unreadable_payload_is_explained(payload, payload_format, message):
    with pytest.raises(PayloadError, match=message):
        decode_payload(payload, payload_format)


@reaches("gateway.kit.messages.payloads.DEPTH_MAX")
@pytest.mark.parametrize(
    ("payload_format", "opening", "core", "closing"),
    [("json", b"[", b"", b"]"), ("cbor", b"\x81", b"\x01", b""), ("msgpack", b"\x91", b"\x01", b"")],
)
def test_nesting_is_limited(payload_format, opening, core, closing):
    def decode(depth):
        return decode_payload(opening * depth + core + closing * depth, payload_format)

    assert decode(payloads.DEPTH_MAX)
    with pytest.raises(PayloadError, match="more than 32 levels"):
        decode(payloads.DEPTH_MAX + 1)
    with pytest.raises(PayloadError):
        decode(100_000)


@reaches("gateway.kit.messages.payloads.PAYLOAD_BYTES_MAX")
def test_the_size_is_limited():
    assert decode_payload(b"1".ljust(payloads.PAYLOAD_BYTES_MAX)) == 1
    with pytest.raises(PayloadError, match="expected at most 4,194,304"):
        decode_payload(b"1".ljust(payloads.PAYLOAD_BYTES_MAX + 1))


@pytest.mark.slow
@reaches("gateway.kit.messages.payloads.CONTAINERS_MAX")
def test_the_number_of_containers_is_limited():
    assert decode_payload(encode_payload([[]] * (payloads.CONTAINERS_MAX - 1)))
    with pytest.raises(PayloadError, match="objects and lists"):
        decode_payload(encode_payload([[]] * payloads.CONTAINERS_MAX))


@given(CONTENT, st.sampled_from(STRUCTURED))
def test_encoded_content_decodes_to_the_original(content, payload_format):
    decoded = decode_payload(encode_payload(content, payload_format), payload_format)
    assert decoded == content or "Infinity" in json.dumps(content)


TAGGED = st.builds(lambda tag, value: cbor2.dumps(cbor2.CBORTag(tag, value)), st.integers(0, 300), CONTENT)


@given(st.binary(max_size=40) | TAGGED | CONTENT.map(encode_payload))
def test_arbitrary_bytes_give_publishable_values_or_a_payload_error(payload):
    for payload_format in (*STRUCTURED, "plain"):
        try:
            content = decode_payload(payload, payload_format)
        except PayloadError as error:
            assert str(error).encode().startswith(b"found ")  # noqa: PT017 - either outcome is valid
            continue
        for convert in CONVERTERS.values():
            result = convert(content)
            json.dumps(result, allow_nan=False, ensure_ascii=False).encode()
        for leaf in leaves(content):
            (result,), _ = compile_fields([MessageTag.model_validate(leaf.keys)])(content)
            assert (leaf.value, leaf.quality) == (result[:2] if isinstance(result, Flagged) else (result, 0))


@pytest.mark.parametrize("path", ["a", "code.coding[0].system", "a-b.$c[1][2]"])
def test_paths_of_document_maps_mean_the_same(path):
    assert parse_path(path) == parse_steps(path)


@pytest.mark.parametrize(
    ("path", "steps"),
    [
        ("", ()),
        ("switch:0.output", ("switch:0", "output")),
        ("[1].Außen Temp.0", (1, "Außen Temp", "0")),
        ("PMS['PM2.5']", ("PMS", "PM2.5")),
        ('a.["x.y"].z', ("a", "x.y", "z")),
    ],
)
def test_paths_reach_keys_that_are_not_identifiers(path, steps):
    assert parse_path(path) == steps


@pytest.mark.parametrize("path", ["a..b", "a.", ".a", "a[", "a[-1]", "a[*]", "$.a", "a[0]b", "a ", '["\\x"]'])
def test_invalid_paths(path):
    with pytest.raises(ValueError, match="expected a field path"):
        parse_path(path)


@given(st.lists(st.text(max_size=5) | st.integers(0, 20), max_size=4).map(tuple))
def test_every_key_has_a_path_that_reads_it(steps):
    tag = MessageTag.model_validate({"at": format_path(steps), "type": "int"})
    assert tag.steps == steps
    assert compile_fields([tag])(build_message([(steps, 7)])) == ((7,), True)


NOON_S = 1_777_636_800  # 2026-05-01T12:00:00Z
BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize(
    ("field", "fraction_ns"),
    [
        (NOON_S, 0),
        (NOON_S + 0.123, 123_000_000),
        (NOON_S * 1000 + 5, 5_000_000),
        (NOON_S * 10**6 + 5, 5000),
        (f"{NOON_S}000000005", 5),
        (f"{NOON_S}.000000005", 5),
        ("2026-05-01T12:00:00.123456789Z", 123_456_789),
        ("2026-05-01t12:00:00.1234567z", 123_456_700),
        ("2026-05-01T13:00:00.5+0100", 500_000_000),
        ("2026-05-01 12:00:00 UTC", 0),
        ("20260501T120000Z", 0),
        ("2026-05-01 14:00:00", 0),
        (msgspec.msgpack.decode(b"\xd6\xff" + NOON_S.to_bytes(4)), 0),
        (datetime(2026, 5, 1, 12, tzinfo=UTC), 0),
    ],
)
def test_spellings_of_a_time(field, fraction_ns):
    assert parse_time(field, BERLIN, 0) == NOON_S * 10**9 + fraction_ns


@pytest.mark.parametrize(
    "field",
    [0, 86_400, -5, True, None, math.nan, math.inf, 10**30, "2026-05-01", "20260501", "9999-01-01T00:00"],
)
def test_what_is_not_a_time(field):
    with pytest.raises(ValueError, match="expected a time"):
        parse_time(field, BERLIN, 0)


@pytest.mark.parametrize("hour", [0, 1])
def test_a_local_time_that_occurs_twice_is_the_one_near_the_arrival(hour):
    sent_ns = int(datetime(2026, 10, 25, hour, 30, tzinfo=UTC).timestamp()) * 10**9
    assert parse_time("2026-10-25T02:30:00", BERLIN, sent_ns + 10**9) == sent_ns


def test_listed_fields_suggest_tags():
    content = {"t": 21, "switch:0": {"state": "ON"}, "id": "007", "v": ["1.5"], "n": 2**60 + 1}
    nodes = leaf_nodes(content, parent="a/b", keys={"topic": "a/b"}, configured={"t": "temperature"})
    candidates = [node.candidates[0] for node in nodes]
    assert [(each.name, each.keys["type"], each.value) for each in candidates] == [
        ("t", "float", 21.0),
        ("switch_0_state", "bool", True),
        ("id", "string", "007"),
        ("v_0", "float", 1.5),
        ("n", "int", 2**60 + 1),
    ]
    assert candidates[0].keys == {"topic": "a/b", "at": "t", "type": "float"}
    assert candidates[0].configured == "temperature"


@reaches("gateway.kit.messages.listing.LEAVES_MAX")
def test_the_list_of_fields_is_limited():
    assert len(leaves([1] * (listing.LEAVES_MAX + 1))) == listing.LEAVES_MAX


@pytest.mark.parametrize(
    ("template", "value", "payload"),
    [
        ("{value}", "a b", b"a b"),
        ("{value}", True, b"true"),
        ("set {value} {other}", 2.5, b"set 2.5 {other}"),
        ('{"a": {value}, "b": "{value}"}', 5, b'{"a": 5, "b": "5"}'),
        ({"a": ["{value}", {"value": None}, "x{value}", 1]}, 5, b'{"a":[5,5,"x5",1]}'),
    ],
)
def test_command_payloads(template, value, payload):
    assert render_command(template, value) == payload


@given(st.text() | st.sampled_from(['", "admin": "1', "{value}", "\\1"]), st.sampled_from(STRUCTURED))
def test_text_in_a_command_stays_text(text, payload_format):
    for template in ('{"a": {value}, "b": "<{value}>"}', {"a": "{value}", "b": "<{value}>"}):
        payload = render_command(template, text, payload_format)
        assert decode_payload(payload, payload_format) == {"a": text, "b": f"<{text}>"}


def test_a_template_that_is_malformed_json_is_rejected():
    with pytest.raises(ValueError, match="valid JSON"):
        render_command('{"a": {value}', 2)


def test_a_written_value_is_unscaled_exactly_or_rejected():
    tag = MessageTag.model_validate({"type": "int", "scale": {"factor": 0.1, "offset": -40}})
    assert field_value(tag, 21.3) == 613
    with pytest.raises(ValueError, match=r"steps of 0\.1"):
        field_value(tag, 21.35)


def test_sample_payloads():
    tags = {
        "a": MessageTag.model_validate({"at": "s[1].v", "type": "int", "scale": 0.1}),
        "b": MessageTag.model_validate({"type": "string"}),
    }
    keys = MessageKeys.model_validate({"where": {"id": 5}})
    assert sample_record(keys, tags, {"a": 2.54}, 0) == {"id": 5, "s": [None, {"v": 25}]}
    assert sample_record(keys, tags, {"b": "text"}, 0) == "text"
    with pytest.raises(ValueError, match="inside another field"):
        sample_record(keys, tags, {"a": 1.0, "b": "text"}, 0)


@pytest.mark.parametrize(("tag", "content"), [(30, [1, 0]), (35, "("), (36, "A: b"), (258, [1])])
def test_a_cbor_tag_without_a_value_does_not_affect_other_fields(tag, content):
    payload = cbor2.dumps({"odd": cbor2.CBORTag(tag, content), "speed": 5})
    assert decode_payload(payload, "cbor") == {"odd": cbor2.undefined, "speed": 5}
