"""The services over HTTP in MessagePack, read and written with the schema-unaware `msgpack` library."""

from __future__ import annotations

from typing import Any

import httpx
import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.storage.generated import entry_pb2 as e
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.http.message_pack import InvalidMessageError, decode, encode
from gateway.cluster.storage.http.rpc_endpoint import RpcEndpoint
from gateway.cluster.storage.http.server import HttpServer
from tests.cluster.storage.applications.application_rig import in_loop, site

LABELS = st.dictionaries(
    st.text(max_size=4),
    st.one_of(
        st.builds(e.LabelValue, text=st.text(max_size=4)),
        st.builds(e.LabelValue, integer=st.integers(-(1 << 63), (1 << 63) - 1)),
        st.builds(e.LabelValue, number=st.floats(allow_nan=False)),
        st.builds(e.LabelValue, truth=st.booleans()),
    ),
    max_size=3,
)
ENTRIES = st.builds(
    e.Entry,
    address=st.none()
    | st.builds(e.StorageAddress, key=st.text(max_size=4), revision=st.integers(0, 1 << 40)),
    value=st.none() | st.binary(max_size=4),
    labels=LABELS,
)


@given(st.builds(m.ReadManyResponse, entries=st.lists(ENTRIES, max_size=3), revision=st.integers(0, 9)))
def test_message_round_trips(message: Any) -> None:
    assert decode(encode(message), message.DESCRIPTOR) == message


def test_encoding_interoperates_with_a_generic_library() -> None:
    message = e.Entry(address=e.StorageAddress(key="a", revision=7), value=b"\xff")
    unpacked = msgpack.unpackb(encode(message), strict_map_key=False)
    assert unpacked == {1: msgpack.ExtType(1, msgpack.packb({1: "a", 2: 7})), 2: b"\xff"}
    assert (
        decode(msgpack.packb({**unpacked, 99: ["unknown"], "x": 1, 4: None}), e.Entry.DESCRIPTOR) == message
    )
    assert decode(b"\x80", e.Entry.DESCRIPTOR) == e.Entry()


@pytest.mark.parametrize(
    ("found", "says"),
    [
        ({1: {1: 5}}, "write.key: found an integer, expected a string"),
        ({1: {2: "text"}}, "write.value: found a string, expected bytes"),
        ({1: {5: 1.5}}, "write.if_revision: found a number, expected an integer"),
        ({1: {5: 1 << 63}}, "write.if_revision: found 9223372036854775808, expected an integer from"),
        (
            {1: {4: {"line": {4: 1}}}},
            "write.labels[line].truth: found an integer, expected true",
        ),
        ({1: [1]}, "write: found a list, expected a map of field numbers"),
        ("text", "found a string, expected a map of field numbers"),
    ],
)
def test_invalid_message_error_names_the_field(found: Any, says: str) -> None:
    with pytest.raises(InvalidMessageError) as raised:
        decode(msgpack.packb(found), m.WriteRequest.DESCRIPTOR)
    assert str(raised.value).startswith(says)


@given(st.binary(max_size=60))
def test_arbitrary_bytes_decode_or_raise_the_expected_error(data: bytes) -> None:
    try:
        decode(data, m.QueryRequest.DESCRIPTOR)
    except InvalidMessageError:
        pass


@in_loop
async def test_small_device_uses_the_store_within_its_rights() -> None:
    async with site() as rig:
        auth_headers = dict(await rig.log_in("sensor", "read,write sensor/*"))
        app = HttpServer(RpcEndpoint([rig.service], rig.judge).routes()).app
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://gateway") as client:

            async def post(method: str, body: Any, headers: Any = auth_headers) -> tuple[int, Any]:
                data = body if isinstance(body, bytes) else msgpack.packb(body)
                response = await client.post(f"/v1/StorageService/{method}", content=data, headers=headers)
                return response.status_code, msgpack.unpackb(response.content, strict_map_key=False)

            status, written = await post("Write", {1: {1: "sensor/7", 2: b"21.5"}})
            assert status == 200
            status, read_result = await post("Read", {1: "sensor/7"})
            assert (status, read_result[1][2], read_result[2]) == (200, b"21.5", written[1])
            assert (await post("Read", {1: "recipes/7"}))[0] == 403
            assert (await post("Read", {1: "sensor/7"}, {}))[0] == 401
            assert (await post("Read", {1: "sensor/8"}))[0] == 404
            status, error = await post("Read", {1: 5})
            assert (status, error[1]) == (400, "key: found an integer, expected a string")
            assert error[2] == {1: 1, 2: "key", 3: "an integer", 4: "a string"}
            assert (await post("Read", b"\xc1"))[0] == 400
            assert (await post("Read", b"x" * 5_000_000))[0] == 400
