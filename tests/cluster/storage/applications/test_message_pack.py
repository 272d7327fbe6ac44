"""The services over HTTP in MessagePack: read and written by `msgpack`, which knows nothing of the schema."""

from __future__ import annotations

from typing import Any

import httpx
import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.storage.generated import entry_pb2 as e
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.http.message_pack import WrongMessage, decode, encode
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
def test_a_message_comes_back(message: Any) -> None:
    assert decode(encode(message), message.DESCRIPTOR) == message


def test_plain_libraries_read_it_and_what_they_write_is_read() -> None:
    message = e.Entry(address=e.StorageAddress(key="a", revision=7), value=b"\xff")
    found = msgpack.unpackb(encode(message), strict_map_key=False)
    assert found == {1: msgpack.ExtType(1, msgpack.packb({1: "a", 2: 7})), 2: b"\xff"}
    assert decode(msgpack.packb({**found, 99: ["unknown"], "x": 1, 4: None}), e.Entry.DESCRIPTOR) == message
    assert decode(b"\x80", e.Entry.DESCRIPTOR) == e.Entry()


@pytest.mark.parametrize(
    ("found", "says"),
    [
        ({1: {1: 5}}, "write.key: found a whole number, expected a text"),
        ({1: {2: "text"}}, "write.value: found a text, expected bytes"),
        ({1: {5: 1.5}}, "write.if_revision: found a number, expected a whole number"),
        ({1: {5: 1 << 63}}, "write.if_revision: found 9223372036854775808, expected a whole number from"),
        (
            {1: {4: {"line": {4: 1}}}},
            "write.labels[line].truth: found a whole number, expected true",
        ),
        ({1: [1]}, "write: found a list, expected a map of field numbers"),
        ("text", "found a text, expected a map of field numbers"),
    ],
)
def test_what_is_no_such_message_is_told_where(found: Any, says: str) -> None:
    with pytest.raises(WrongMessage) as wrong:
        decode(msgpack.packb(found), m.WriteRequest.DESCRIPTOR)
    assert str(wrong.value).startswith(says)


@given(st.binary(max_size=60))
def test_any_bytes_give_a_message_or_a_reason(data: bytes) -> None:
    try:
        decode(data, m.QueryRequest.DESCRIPTOR)
    except WrongMessage:
        pass


@in_loop
async def test_a_small_device_uses_the_store_with_its_rights() -> None:
    async with site() as it:
        mine = dict(await it.log_in("sensor", "read,write sensor/*"))
        app = HttpServer(RpcEndpoint([it.service], it.judge).routes()).app
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://gateway") as client:

            async def ask(method: str, body: Any, headers: Any = mine) -> tuple[int, Any]:
                data = body if isinstance(body, bytes) else msgpack.packb(body)
                answer = await client.post(f"/v1/StorageService/{method}", content=data, headers=headers)
                return answer.status_code, msgpack.unpackb(answer.content, strict_map_key=False)

            status, written = await ask("Write", {1: {1: "sensor/7", 2: b"21.5"}})
            assert status == 200
            status, found = await ask("Read", {1: "sensor/7"})
            assert (status, found[1][2], found[2]) == (200, b"21.5", written[1])
            assert (await ask("Read", {1: "recipes/7"}))[0] == 403
            assert (await ask("Read", {1: "sensor/7"}, {}))[0] == 401
            assert (await ask("Read", {1: "sensor/8"}))[0] == 404
            status, refused = await ask("Read", {1: 5})
            assert (status, refused[1]) == (400, "key: found a whole number, expected a text")
            assert refused[2] == {1: 1, 2: "key", 3: "a whole number", 4: "a text"}
            assert (await ask("Read", b"\xc1"))[0] == 400
            assert (await ask("Read", b"x" * 5_000_000))[0] == 400
