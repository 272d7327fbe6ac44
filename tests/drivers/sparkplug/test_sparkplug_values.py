"""Datatypes, quality properties and compression."""

import contextlib
import gzip
import math
import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.sparkplug.births import Definition
from drivers.sparkplug.values import read_tag, write_metric
from gateway.core import quality as q
from gateway.core.point import ValueType
from gateway.kit.sparkplug.wire.payload import (
    DataSet,
    DataSetValue,
    MetaData,
    Metric,
    Payload,
    PropertySet,
    PropertyValue,
    Row,
    encode_payload,
)
from gateway.kit.sparkplug.wire.payload import DataType as T
from gateway.kit.sparkplug.wire.protobuf import Malformed, encode_delimited
from gateway.kit.sparkplug.wire.readings import COMPRESSED, read_message
from tests.support.declared_limits import reaches

TABLE = DataSet(
    columns=["n", "s"],
    types=[T.INT8, T.STRING],
    rows=[Row(elements=[DataSetValue(int_value=255), DataSetValue()])],
)


def packed(text):
    return {"bytes_value": bytes.fromhex(text)}


@pytest.mark.parametrize(
    ("datatype", "fields", "kind", "expected"),
    [
        (T.INT16, {"int_value": 0xFFFFFFFE}, "int", -2),  # sign-extended, as Eclipse Tahu sends it
        (T.INT16, {"int_value": 0xFFFE}, "float", -2.0),
        (T.UINT32, {"long_value": 2**32 - 1}, "int", 2**32 - 1),
        (T.FLOAT, {"float_value": 231.32960510253906}, "float", 231.3296),
        (T.DOUBLE, {"double_value": 3.0}, "int", 3),
        (T.DATE_TIME, {"long_value": 1500}, "string", "1970-01-01T00:00:01.500Z"),
        (T.STRING, {"string_value": "007"}, "string", "007"),
        (T.STRING, {"string_value": '{"a": 1}'}, "structure", {"a": 1}),
        (T.FILE, packed("0102"), "bytes", b"\1\2"),
        (T.DATA_SET, {"dataset_value": TABLE}, "structure", [{"n": -1, "s": None}]),
        (T.FLOAT_ARRAY, packed("a4709d3f"), "structure", [1.23]),
        (T.FLOAT_ARRAY, packed(""), "structure", []),
        # the examples of Sparkplug 3.0 §6.4.17
        (T.INT32_ARRAY, packed("15cd5b07 b168de3a"), "structure", [123456789, 987654321]),
        (T.BOOLEAN_ARRAY, packed("0c000000 34d0"), "structure", [bit == "1" for bit in "001101001101"]),
        (T.STRING_ARRAY, packed("41424300 68656c6c6f00"), "structure", ["ABC", "hello"]),
    ],
)
def test_values(datatype, fields, kind, expected):
    value, quality, problem = read_tag(Metric(**fields), datatype, ValueType(kind))
    assert (value, type(value), quality, problem) == (expected, type(expected), q.GOOD, "")


def test_an_array_with_nan_is_uncertain():
    metric = Metric(**packed("a4709d3f 0000c07f"))
    assert read_tag(metric, T.FLOAT_ARRAY, ValueType.STRUCTURE) == ([1.23, None], q.UNCERTAIN | q.INVALID, "")


@pytest.mark.parametrize(
    ("datatype", "fields", "kind", "problem"),
    [
        (T.INT32, {"is_null": True}, "int", ""),
        (T.DOUBLE, {"double_value": math.nan}, "float", ""),
        (
            T.DOUBLE,
            {"double_value": 3.5},
            "int",
            "found Double, which does not fit type: int, expected type: float",
        ),
        (T.INT64, {"long_value": 2**53 + 1}, "float", "expected type: int"),
        (T.BOOLEAN, {"boolean_value": True}, "float", "expected type: bool"),
        (T.UINT8, {"int_value": 256}, "int", "found 256"),
        (T.INT32, {"string_value": "1"}, "int", "found string_value"),
        (T.INT16_ARRAY, packed("010203"), "structure", "a multiple of 2"),
        (T.BOOLEAN_ARRAY, packed("ffffffff 00"), "structure", "found 5 bytes"),
        (T.STRING_ARRAY, packed("41"), "structure", "unterminated"),
        (T.FILE, {**packed("01"), "metadata": MetaData(is_multi_part=True)}, "bytes", "multi-part"),
    ],
)
def test_unusable_values_are_bad(datatype, fields, kind, problem):
    value, quality, found = read_tag(Metric(**fields), datatype, ValueType(kind))
    assert (value, q.level(quality), bool(found)) == (None, q.BAD, bool(problem))
    assert problem in found


@pytest.mark.parametrize(
    ("code", "detail", "value", "quality"),
    [
        (192, "", 1, "good"),
        (0, "", None, "bad/invalid"),
        (500, "free text", 1, "uncertain/stale"),
        (500, "good", 1, "uncertain/stale"),
        (500, "uncertain/out-of-range", 1, "uncertain/out-of-range"),
        (64, "", 1, "uncertain"),
        (0x80000203, "", None, "bad/invalid"),
    ],
)
def test_quality_property(code, detail, value, quality):
    values = [PropertyValue(int_value=code), PropertyValue(string_value=detail)]
    metric = Metric(int_value=1, properties=PropertySet(keys=["Quality", "Detail"], values=values))
    assert read_tag(metric, T.INT32, ValueType.INT) == (value, q.parse(quality), "")


@given(st.integers(0, 40), st.binary(max_size=24), st.sampled_from(ValueType))
def test_arbitrary_bytes_give_a_value_or_bad_quality(datatype, data, kind):
    metrics = [Metric(bytes_value=data)]
    with contextlib.suppress(Malformed):
        metrics += read_message(encode_delimited(2, data), size_max=100).metrics
    for metric in metrics:
        value, quality, _ = read_tag(metric, datatype, kind)
        assert (value is None) == q.is_bad(quality)


@pytest.mark.parametrize(
    ("datatype", "low", "high"),
    [(T.INT8, -128, 127), (T.UINT16, 0, 65535), (T.INT32, -(2**31), 2**31 - 1), (T.UINT64, 0, 2**64 - 1)],
)
def test_a_write_must_fit_the_datatype(datatype, low, high):
    for value in (low, high):
        assert read_tag(write_metric(value, Definition("m", datatype)), datatype, ValueType.INT)[0] == value
    for value in (low - 1, high + 1, 0.5, True, "1", math.inf):
        with pytest.raises(ValueError, match=f"expected a whole number from {low} to {high}"):
            write_metric(value, Definition("m", datatype))


def test_uint32_is_written_in_the_field_of_its_birth():
    assert write_metric(5, Definition("m", T.UINT32)) == Metric(long_value=5)
    assert write_metric(5, Definition("m", T.UINT32, is_narrow=True)) == Metric(int_value=5)


@pytest.mark.parametrize("compress", [zlib.compress, gzip.compress])
def test_decompression_is_limited(compress):
    inner = encode_payload(Payload(seq=7, body=bytes(1000)))

    def read(body, size_max):
        return read_message(encode_payload(Payload(uuid=COMPRESSED, body=body)), size_max=size_max)

    assert read(compress(inner), len(inner)).seq == 7
    with pytest.raises(Malformed, match="more than"):
        read(compress(inner), len(inner) - 1)
    with pytest.raises(Malformed, match="truncated"):
        read(compress(inner)[:-2], len(inner))


@reaches("gateway.kit.sparkplug.wire.readings.MESSAGE_FIELDS_MAX")
def test_the_number_of_fields_is_limited(monkeypatch):
    monkeypatch.setattr("gateway.kit.sparkplug.wire.readings.MESSAGE_FIELDS_MAX", 1000)
    assert read_message(b"\x18\x01" * 1000, size_max=0).seq == 1
    with pytest.raises(Malformed, match="fields"):
        read_message(b"\x18\x01" * 1001, size_max=0)
