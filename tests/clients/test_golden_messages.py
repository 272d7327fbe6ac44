"""Bytes in proto/golden that every SDK reads and writes, and libraries that know nothing of the schema."""

from __future__ import annotations

import json
from typing import Any

import msgpack
import pytest
from edge_gateway import message_pack
from google.protobuf import json_format
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.storage.http import message_pack as gateway
from tests.clients.golden import FILE, MESSAGES, module_of, plain

GOLDEN = json.loads(FILE.read_text())
KINDS = {f"edgegateway.v1.{kind}": getattr(module_of(module), kind) for _, module, kind, _ in MESSAGES}


@pytest.mark.parametrize("golden", GOLDEN, ids=[one["name"] for one in GOLDEN])
def test_all_read_and_write_the_same_bytes(golden: Any) -> None:
    kind, data = KINDS[golden["type"]], bytes.fromhex(golden["message_pack"])
    message = json_format.ParseDict(golden["json"], kind())
    assert kind.FromString(bytes.fromhex(golden["protobuf"])) == message
    assert message_pack.decode(data, kind) == gateway.decode(data, kind.DESCRIPTOR) == message
    assert message_pack.encode(message) == gateway.encode(message) == data
    assert msgpack.unpackb(data, strict_map_key=False) == plain(message)
    if also := golden.get("also"):
        assert message_pack.decode(bytes.fromhex(also), kind) == message


def test_every_message_is_in_the_file() -> None:
    assert [(one["name"], one["json"]) for one in GOLDEN] == [
        (name, fields) for name, _, _, fields in MESSAGES
    ]


@given(st.binary(max_size=60))
def test_any_bytes_give_a_message_or_a_reason(data: bytes) -> None:
    kind = KINDS["edgegateway.v1.QueryRequest"]
    try:
        message_pack.decode(data, kind)
    except ValueError:
        pass


@given(st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 63), (1 << 64) - 1) | st.floats() | st.text(max_size=40),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.integers(0, 200), inner, max_size=3),
    max_leaves=8,
))  # fmt: skip
def test_whatever_a_plain_library_writes_is_read_and_skipped(more: Any) -> None:
    kind = KINDS["edgegateway.v1.StorageAddress"]
    data = msgpack.packb({1: "a", 77: more, "x": more})
    assert message_pack.decode(data, kind) == kind(key="a")


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"", "byte 0 cannot be read"),
        (b"\xc1", "found the byte 0xc1"),
        (b"\x81\x01\xc1", "found the byte 0xc1 at 2"),
        (b"\x80\x80", "found 1 bytes behind the message"),
        (msgpack.packb({1: 5}), "these are not the fields of StorageAddress"),
        (b"\x91" * 80 + b"\x00", "found more than 64"),
        (b"\x81" + b"\x91" * 80 + b"\x00\x00", "found more than 64"),
        (b"\xdc\xff\xff" * 30_000, "found more than 64"),
        (b"\x81\x01\xa1\xff", "found a value that cannot be read as MessagePack: 'utf-8'"),
        (b"\x81\x01\xd9\x05ab", "byte 6 cannot be read as MessagePack: the data ends early"),
    ],
    ids=lambda value: value[:6].hex() if isinstance(value, bytes) else "",
)
def test_what_is_no_message_is_told_why(data: bytes, says: str) -> None:
    with pytest.raises(ValueError) as wrong:
        message_pack.decode(data, KINDS["edgegateway.v1.StorageAddress"])
    assert str(wrong.value).startswith(says)
