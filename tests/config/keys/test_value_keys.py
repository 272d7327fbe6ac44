"""The tag keys `scale`, `invalid` and `encoding`, and elements of arrays, without a running gateway."""

import json
import math
import random
from fractions import Fraction

import pytest
from click.testing import CliRunner
from pydantic import Field

from drivers.logix.wire.values import text as logix_text
from drivers.modbus.encode import encode
from gateway.cli.main import cli
from gateway.config.load import load
from gateway.config.mapfiles.maps import Expected
from gateway.config.model import Model
from gateway.config.tag import Tag
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.encoding.text_codec import encode_text
from gateway.core.point import Layout, Point, ValueType
from gateway.core.values.raw_conversion import element_quality
from gateway.core.values.scale import Scale
from gateway.kit.messages.dry_run import field_steps
from gateway.kit.messages.payloads import decode_payload
from gateway.pipeline.flow.conversion.raw_values import BlockConversions
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.dry_run import DryRun
from gateway.pipeline.plan.kinds import kinds

INT = {"at": "DB1.0.0", "type": "Int"}
REAL = {"at": "DB1.0.0", "type": "Real"}
ARRAY = {"at": "DB1.0.0", "type": "Array[1..3] of Int"}
STRUCT = {"at": "A", "type": "STRUCT"}
TABLE = {"table": [[0, 0], [10, 100], [20, 150]]}


def tag_of(driver, **keys):
    tag = kinds().drivers[driver].tag.model_validate(keys)
    assert not list(tag.problems())
    return tag


def run(folder, tags, *arguments, **device):
    site = {
        "version": 1,
        "gateway": {"name": "gw"},
        "links": {"plc": {"driver": "s7", "host": "127.0.0.1"}},
        "uplinks": {"u": {"kind": "mqtt", "url": "mqtt://127.0.0.1"}},
        "publish": [{"uplink": "u", "topic": "{device}/{tag}"}],
        "devices": {"d": {"link": "plc", "tags": tags, **device}},
    }
    (folder / "gateway.yaml").write_text(json.dumps(site, indent=1))
    return CliRunner().invoke(cli, [*arguments, str(folder)], env={"COLUMNS": "400"})


@pytest.mark.parametrize(
    ("driver", "keys", "raw", "value", "quality"),
    [
        ("s7", INT | {"scale": 0.1}, 3, 0.3, "good"),
        ("s7", INT | {"scale": {"factor": 2, "offset": -40}}, 3, -34, "good"),
        ("s7", INT | {"scale": TABLE}, 15, 125.0, "good"),
        ("s7", INT | {"scale": TABLE}, 21, None, "bad/out-of-range"),
        ("s7", INT | {"invalid": [0x8000], "range": [0, 9]}, -32768, None, "bad/invalid"),
        ("s7", INT | {"scale": 1e20}, 1, None, "bad/overflow"),
        ("s7", REAL | {"invalid": [2147483647]}, 2147483600.0, None, "bad/invalid"),
        ("s7", ARRAY | {"scale": 0.5, "invalid": [7]}, [1, 7, 2], [0.5, None, 1.0], "uncertain/invalid"),
        ("logix", {"at": "A", "type": "REAL[2,1]"}, [[1.5], [None]], [[1.5], [None]], "uncertain/invalid"),
        ("logix", {"at": "A", "type": "STRING[2]"}, ["a", None], ["a", None], "uncertain/invalid"),
        ("logix", {"at": "A", "type": "STRING", "invalid": ["NOREAD"]}, "NOREAD", None, "bad/invalid"),
        ("snmp", {"at": "1.3.6.1.2.0", "scale": 8}, 3, 24.0, "good"),
        ("snmp", {"at": "1.3.6.1.2.0", "scale": 1e-40}, 3, 3e-40, "good"),
        ("snmp", {"at": "1.3.6.1.2.0", "scale": 1e308}, 3, None, "bad/overflow"),
        ("s7", REAL | {"invalid": [-3.402823e38]}, -3.4028235e38, None, "bad/invalid"),
        ("logix", STRUCT, {"a": [{"b": None}]}, {"a": [{"b": None}]}, "uncertain/invalid"),
        ("logix", STRUCT | {"type": "STRUCT[1]"}, [{"a": None}], [{"a": None}], "uncertain/invalid"),
        ("logix", STRUCT, {"a": "null"}, {"a": "null"}, "good"),
        ("dnp3", {"at": "ai:0", "invalid": [-999.9]}, -999.9000244140625, None, "bad/invalid"),
        ("dnp3", {"at": "ai:0", "scale": 10}, 1e308, None, "bad/overflow"),
        ("dnp3", {"at": "ai:0", "scale": 10}, math.nan, None, "bad/invalid"),
        ("dnp3", {"at": "os:0", "encoding": "gbk"}, b"\xb1\xc3\0", "泵", "good"),
        ("opcua", {"at": "i=1", "type": "bytes", "encoding": "gbk"}, b"\xb1", None, "bad/invalid"),
        ("mqtt", {"type": "structure", "native": "float-array"}, [None], [None], "uncertain/invalid"),
    ],
)
def test_raw_values_are_converted(driver, keys, raw, value, quality):
    tag = tag_of(driver, **keys)
    result, code = tag.raw_conversion().read(raw)
    assert (repr(result), q.describe(code)) == (repr(value), quality)
    if isinstance(value, int | float | str):
        assert tag.point_type().value.startswith(type(value).__name__)


@pytest.mark.parametrize(
    ("keys", "value", "message"),
    [
        ({"scale": 0.1}, 3276.8, "cannot hold with this scale"),
        ({"scale": 0.1, "invalid": [32767]}, 3276.7, "is in `invalid`"),
        (REAL | {"invalid": [-999.9]}, -999.90001, "is in `invalid`"),
        ({"scale": TABLE}, 151, "expected 0 to 150"),
        (ARRAY | {"scale": 2}, [1, "2", 3], "expected a number"),
    ],
)
def test_a_value_without_a_raw_value_is_not_written(keys, value, message):
    with pytest.raises(ValueError, match=message):
        tag_of("s7", **INT | keys).raw_conversion().write(value)


def test_scaling_is_exact_and_every_reading_can_be_written_back():
    rng = random.Random(1)
    for _ in range(200):
        factor, offset = rng.choice([-1, 1]) * rng.randint(1, 9999) / 1000, rng.randint(-999, 999) / 10
        scale, raw = Scale.from_factor(factor, offset), rng.randint(-32768, 32767)
        assert scale.apply(raw / 100) == float(
            Fraction(raw, 100) * Fraction(str(factor)) + Fraction(str(offset))
        )
        conversion = tag_of("s7", **INT, scale=scale).raw_conversion()
        assert conversion.write(conversion.read(raw)[0]) == raw


@pytest.mark.parametrize(("scale", "value"), [(1e40, 3e40), (5e-324, 1.5e-323), ({"offset": 1e35}, 1e35)])
def test_a_message_field_takes_any_finite_scale(scale, value):
    assert field_steps(tag_of("mqtt", scale=scale), 3).value == value


def test_remembered_results_equal_fresh_ones():
    conversion = tag_of("s7", **INT, scale=0.5, invalid=[2]).raw_conversion()
    points = [Point(device="d", tag=tag, type=ValueType.FLOAT) for tag in "abc"]
    layout, rng = Layout(device="d", scan="normal", points=points), random.Random(1)
    block = BlockConversions({0: conversion, 2: conversion})
    for _ in range(1000):
        columns = rng.choice([None, None, None, (2, 1, 2)])
        values = tuple(rng.choices([1, 2, 3], k=3))
        quality = rng.choice([0, 0, q.UNCERTAIN | q.STALE, (0, 0, q.BAD | q.COMM_LOST)])
        batch = Batch(layout=layout, values=values, quality=quality, columns=columns, received_ns=0)
        expected = [row[1:3] if row[0].tag == "b" else conversion.read(*row[1:3]) for row in batch.rows()]
        block.apply(batch)
        assert [row[1:3] for row in batch.rows()] == expected


@pytest.mark.parametrize("quality", [q.GOOD, q.UNCERTAIN, q.UNCERTAIN | q.STALE])
def test_valid_elements_keep_the_quality_that_the_device_gave(quality):
    conversion = tag_of("s7", **ARRAY, invalid=[7]).raw_conversion()
    assert element_quality(*conversion.read([1, 7, 2], quality)) == quality


def test_a_calculated_tag_does_not_inherit_a_default_scale(tmp_path):
    result = run(
        tmp_path, {"a": INT, "t": {"expr": "a > 1", "result": "bool"}}, "check", defaults={"scale": 2}
    )
    assert not result.exit_code, result.output


def test_drivers_share_the_encodings():
    logix = tag_of("logix", at="A", type="STRING", encoding="gbk")
    assert logix_text(b"\xb1\xc3", logix.variable().encoding) == "泵"
    modbus = tag_of("modbus", at="hr:0", type="string", length=4, encoding="GBK")
    assert encode(modbus.field(), "泵") == b"\xb1\xc3\0\0"
    mqtt = tag_of("mqtt", type="string", encoding="gbk")
    assert field_steps(mqtt, decode_payload("泵一".encode("gbk"), "plain")).value == "泵一"
    with pytest.raises(ValueError, match="which becomes"):
        encode_text("¥", "shift_jis")


class OwnKey(Tag):
    scale: float = 1


class OwnAlias(Tag):
    factor: float = Field(1, alias="scale")


class Mixin(Model):
    scale: float = 1


class LateMixin(Tag, Mixin):
    pass


@pytest.mark.parametrize(("model", "name"), [(OwnKey, "scale"), (OwnAlias, "factor"), (LateMixin, "scale")])
def test_a_plug_in_with_its_own_scale_is_not_scaled_twice(model, name):
    class Derived(model):
        pass

    for tag in (model.model_validate({"scale": 0.5}), Derived.model_validate({"scale": 0.5})):
        assert (getattr(tag, name), tag.raw_conversion(), tag.is_calculated) == (0.5, None, False)


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"at": "M0.0", "scale": 2}, "only applies to numbers"),
        ({"at": "M0.0", "invalid": [1]}, "only applies to numbers and text"),
        (INT | {"invalid": [70000]}, "an integer from -32768 to 32767"),
        (INT | {"invalid": [118.5]}, "a raw value"),
        (INT | {"invalid": 5}, "a list of raw values"),
        (INT | {"type": "String[4]", "encoding": "rot13"}, "an encoding such as"),
        (INT | {"type": "String[4]", "encoding": "utf-16"}, "utf-8 or a code page"),
        (ARRAY | {"expr": "value[0]"}, "a calculated tag can use an element: t[0]"),
        (ARRAY | {"alarm": {"high": 1}}, "calculated tag"),
        ({"expr": "a[3]"}, "an integer literal from 0 to 2"),
        ({"expr": "a[-1]"}, "an integer literal from 0 to 2"),
        ({"expr": "a[0:1]"}, "an integer literal from 0 to 2"),
        ({"expr": "a + 1"}, "such as d/a[0]"),
        ({"expr": "a[0][0]"}, "such as d/a[0]"),
        ({"expr": "sum(d/*)"}, "which matches 0"),
    ],
)
def test_check_rejects(tmp_path, keys, message):
    result = run(tmp_path, {"a": ARRAY, "t": keys}, "check")
    assert result.exit_code
    assert message in result.output


def test_a_double_point_cannot_be_scaled():
    [problem] = kinds().drivers["dnp3"].tag.model_validate({"at": "dbi:0", "scale": 2}).problems()
    assert "are codes" in problem.found


@pytest.mark.parametrize("scan", [{"d": {"DB1.DBB0": b"\0\5"}}, {"d/t": Expected(value=0.5, quality="good")}])
def test_a_test_case_scales_bytes_but_not_a_given_value(tmp_path, scan):
    run(tmp_path, {"t": INT | {"scale": 0.1}}, "check")
    result = DryRun(compile_site(load(tmp_path, kinds()))).run_scans([scan])
    assert [message for message in result.messages if b'":0.5' in message.payload]


def explained(folder, keys, *options):
    result = run(folder, {"t": keys}, "explain", "d/t", "--json", *options)
    assert not result.exit_code, result.output
    return [(step["name"], step.get("value")) for step in json.loads(result.stdout)["steps"]]


def test_explain_shows_the_steps_in_both_directions(tmp_path):
    keys = INT | {"scale": 0.1, "invalid": [32767], "expr": "value + 1", "write": {}}
    assert explained(tmp_path, keys, "--raw", "0003")[1:4] == [
        ("raw", 3),
        ("scale", 0.3),
        ("expression", 1.3),
    ]
    assert ("invalid", None) in explained(tmp_path, keys, "--raw", "7fff")
    assert ("expression", 1.5) in explained(tmp_path, keys, "--value", "0.5")
    assert ("scale", 5) in explained(tmp_path, keys, "--write", "1.5")
