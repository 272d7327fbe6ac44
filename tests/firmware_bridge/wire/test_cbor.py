"""CBOR encoding and decoding, with the test vectors of RFC 8949, appendix A."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from firmware_bridge.wire.cbor import DEPTH_MAX, CborError, decode, encode, map_entries
from tests.support.declared_limits import reaches

ROUND_TRIP_VECTORS = [
    ("00", 0), ("17", 23), ("1818", 24), ("1903e8", 1000), ("1b000000e8d4a51000", 10**12),
    ("1bffffffffffffffff", 2**64 - 1), ("3863", -100), ("3bffffffffffffffff", -(2**64)),
    ("f4", False), ("f5", True), ("f6", None), ("fb3ff199999999999a", 1.1),
    ("4401020304", b"\x01\x02\x03\x04"), ("62c3bc", "ü"), ("80", []), ("83010203", [1, 2, 3]),
    ("a26161016162820203", {"a": 1, "b": [2, 3]}),
]  # fmt: skip
DECODE_ONLY_VECTORS = [
    ("f93c00", 1.0), ("f97bff", 65504.0), ("f90001", 5.960464477539063e-8), ("fa47c35000", 100000.0),
    ("f7", None), ("9f018202039f0405ffff", [1, [2, 3], [4, 5]]),
    ("bf61610161629f0203ffff", {"a": 1, "b": [2, 3]}),
    ("5f42010243030405ff", b"\x01\x02\x03\x04\x05"), ("7f657374726561646d696e67ff", "streaming"),
    ("c11a514b67b0", 1363896240), ("a10102", {"1": 2}),
]  # fmt: skip


@pytest.mark.parametrize(("octets", "value"), ROUND_TRIP_VECTORS)
def test_vectors_encode_and_decode(octets, value):
    assert decode(bytes.fromhex(octets)) == value
    assert encode(value).hex() == octets


@pytest.mark.parametrize(("octets", "value"), DECODE_ONLY_VECTORS)
def test_other_encodings_from_boards_are_decoded(octets, value):
    assert decode(bytes.fromhex(octets)) == value


def test_half_precision_nan_is_decoded():
    assert math.isnan(decode(bytes.fromhex("f97e00")))


def test_unnamed_tasks_are_all_kept():
    """Zephyr sends unnamed tasks as a map with duplicate keys."""
    tasks = decode(bytes.fromhex("a3600160026161f5"))
    assert map_entries(tasks) == [("", 1), ("", 2), ("a", True)]


@pytest.mark.parametrize("tasks", ["a260016002", "b80260016002", "bf60016002ff", "d863a260016002"])
def test_duplicate_keys_are_kept_at_any_level(tasks):
    message = decode(bytes.fromhex(f"bf61749f{tasks}f7ff6272630aff"))
    assert map_entries(message["t"][0]) == [("", 1), ("", 2)]
    assert message == {"t": [{"": 2}, None], "rc": 10}


@pytest.mark.parametrize(
    ("octets", "value"),
    [("c24101", b"\x01"), ("d8236128", "("), ("d81c81d81d00", [0]), ("d901028101", [1])],
    ids=["bignum", "pattern", "cycle", "set"],
)
def test_tags_are_not_interpreted(octets, value):
    assert decode(bytes.fromhex(octets)) == value


def test_encoding_uses_no_half_precision_and_no_bignums():
    assert encode([math.inf]).hex() == "81fb7ff0000000000000"
    with pytest.raises(CborError, match="64 bits"):
        encode({"a": 2**64})


@pytest.mark.parametrize(
    "octets",
    [
        "",
        "18",
        "1a0000",
        "62c3",
        "5affffffff00",
        "9affffffff",
        "9f",
        "a1",
        "bf6161ff",
        "ff",
        "1c",
        "f8",
        "7f01ff",
        "0000",
        "fb00",
        "f0",
        "a18000",
        "a3600160026161",
    ],
)
def test_invalid_cbor_is_rejected(octets):
    with pytest.raises(CborError):
        decode(bytes.fromhex(octets))


@reaches("firmware_bridge.wire.cbor.DEPTH_MAX")
def test_nesting_depth_is_limited():
    assert decode(b"\x81" * (DEPTH_MAX - 1) + b"\x00")
    for level in (b"\x81", b"\x9f", b"\xc1"):
        with pytest.raises(CborError, match="levels"):
            decode(level * 100_000)


VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**64), 2**64 - 1)
    | st.floats(allow_nan=False)
    | st.text()
    | st.binary(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(), inner, max_size=4),
    max_leaves=12,
)


@given(VALUES)
def test_encode_decode_round_trip(value):
    assert decode(encode(value)) == value


@given(st.binary(max_size=200))
def test_arbitrary_bytes_decode_or_raise_cbor_error(octets):
    try:
        decode(octets)
    except CborError:
        pass
