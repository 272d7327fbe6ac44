"""The golden bytes in proto/golden, checked against the SDK, the gateway and schema-less libraries."""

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
from tests.clients.golden import FILE, MESSAGES, import_generated, to_builtins

GOLDEN = json.loads(FILE.read_text())
KINDS = {f"edgegateway.v1.{kind}": getattr(import_generated(module), kind) for _, module, kind, _ in MESSAGES}


@pytest.mark.parametrize("golden", GOLDEN, ids=[golden["name"] for golden in GOLDEN])
def test_all_codecs_read_and_write_the_same_bytes(golden: Any) -> None:
    kind, data = KINDS[golden["type"]], bytes.fromhex(golden["message_pack"])
    message = json_format.ParseDict(golden["json"], kind())
    assert kind.FromString(bytes.fromhex(golden["protobuf"])) == message
    assert message_pack.decode(data, kind) == gateway.decode(data, kind.DESCRIPTOR) == message
    assert message_pack.encode(message) == gateway.encode(message) == data
    assert msgpack.unpackb(data, strict_map_key=False) == to_builtins(message)
    if also := golden.get("also"):
        assert message_pack.decode(bytes.fromhex(also), kind) == message


def test_every_message_is_in_the_file() -> None:
    assert [(golden["name"], golden["json"]) for golden in GOLDEN] == [
        (name, fields) for name, _, _, fields in MESSAGES
    ]


@given(st.binary(max_size=60))
def test_arbitrary_bytes_decode_or_raise_value_error(data: bytes) -> None:
    kind = KINDS["edgegateway.v1.QueryRequest"]
    try:
        message_pack.decode(data, kind)
    except ValueError:
        pass


@pytest.mark.slow
@given(st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 63), (1 << 64) - 1) | st.floats() | st.text(max_size=40),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.integers(0, 200), inner, max_size=3),
    max_leaves=8,
))  # fmt: skip
def test_unknown_fields_from_a_generic_library_are_skipped(more: Any) -> None:
    kind = KINDS["edgegateway.v1.StorageAddress"]
    data = msgpack.packb({1: "a", 77: more, "x": more})
    assert message_pack.decode(data, kind) == kind(key="a")


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"", "byte 0 cannot be read"),
        (b"\xc1", "found the byte 0xc1"),
        (b"\x81\x01\xc1", "found the byte 0xc1 at 2"),
        (b"\x80\x80", "found 1 bytes after the message"),
        (msgpack.packb({1: 5}), "the data does not match the fields of StorageAddress"),
        (b"\x91" * 80 + b"\x00", "found lists and maps nested more than 64"),
        (b"\x81" + b"\x91" * 80 + b"\x00\x00", "found lists and maps nested more than 64"),
        (b"\xdc\xff\xff" * 30_000, "found lists and maps nested more than 64"),
        (b"\x81\x01\xa1\xff", "found a value that cannot be read as MessagePack: 'utf-8'"),
        (b"\x81\x01\xd9\x05ab", "byte 6 cannot be read as MessagePack: the data ends early"),
    ],
    ids=lambda value: value[:6].hex() if isinstance(value, bytes) else "",
)
def test_malformed_message_is_rejected_with_a_reason(data: bytes, says: str) -> None:
    with pytest.raises(ValueError) as raised:
        message_pack.decode(data, KINDS["edgegateway.v1.StorageAddress"])
    assert str(raised.value).startswith(says)
