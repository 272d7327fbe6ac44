"""Large JSON texts give the same results in slices as in one piece."""

from __future__ import annotations

import asyncio
import json
from typing import Any
from unittest.mock import patch

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.fhir.definitions import resource
from gateway.api.management.router import Router
from gateway.api.request import VALUES_MAX, Caller, Request, Response, json_response
from gateway.api.route import ANYBODY, Route
from gateway.core.documents.document import DocumentTooLargeError
from gateway.core.encoding import large_json
from gateway.core.encoding.large_json import SLICE_BYTES, count_values, decode_in_slices
from gateway.pipeline.translate.documents import json_document
from tests.support.declared_limits import reaches

TEXTS = st.text('a"\\,:[]{} \né', max_size=6)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-999, 999) | st.just(-1.5e30) | TEXTS,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(TEXTS, inner, max_size=4),
    max_leaves=15,
)


def count_items(value: Any) -> int:
    if not isinstance(value, list | dict):
        return 0
    return max(1, len(value)) + sum(map(count_items, value.values() if isinstance(value, dict) else value))


@settings(max_examples=100, deadline=None)
@given(VALUES, st.sampled_from([None, 1]))
def test_the_size_of_a_slice_does_not_matter(value: Any, indent: int | None) -> None:
    data = json.dumps(value, indent=indent).encode()
    for size in (1, 2, 3, 7, 20, 1000):
        with patch.multiple(large_json, SLICE_BYTES=size, SINGLE_CALL_BYTES_MAX=0):
            assert decode_in_slices(data, msgspec.json.decode) == value
            assert sum(count_values(data)) == count_items(value)


def test_large_documents_are_decoded_in_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes, decode = [], resource._decode

    def recording(data: bytes) -> Any:
        sizes.append(len(data))
        return decode(data)

    monkeypatch.setattr(resource, "_decode", recording)
    monkeypatch.setattr(json_document, "_decode", recording)
    deep = b"[" * 30 + b"]" * 30
    data = b'{"a":[' + b'{"url":"%b","value":4.10},' % (b"u" * 100) * 5000 + deep + b"]}"
    assert resource.write_json(resource.read_json(data)) == data
    assert json_document.KIND.look(data).root == decode(data)
    assert max(sizes) <= SLICE_BYTES + 2
    for invalid, reason in (
        (data[:-1], "invalid JSON"),
        (data[:-1] + b',"a":1}', "twice"),
        (b"[" * 10**6, "levels"),
    ):
        with pytest.raises(resource.UnreadableResourceError, match=reason):
            resource.read_json(invalid)


@reaches("gateway.pipeline.translate.documents.json_document.CONTAINERS_MAX")
def test_too_many_containers_are_rejected_but_can_be_split() -> None:
    data = b'{"a":[' + b"[]," * json_document.CONTAINERS_MAX + b"1]}"
    with pytest.raises(DocumentTooLargeError, match="objects and lists"):
        json_document.KIND.look(data)
    assert json_document.KIND.split(data + b"\n{}") == [data, b"{}"]


@reaches("gateway.api.request.VALUES_MAX")
def test_the_api_rejects_too_many_values_before_it_decodes_them() -> None:
    async def handle(request: Request) -> Response:
        return json_response(len(request.json(list[Any])))

    router = Router([Route(method="POST", path="/session", role=ANYBODY, handle=handle, summary="")])

    def code(value: object) -> int:
        request = Request(caller=Caller(), method="POST", path="/session", body=msgspec.json.encode(value))
        return asyncio.run(router.respond(request)).code

    assert code([0] * VALUES_MAX) == code(["[," * VALUES_MAX]) == 200
    assert code([0] * (VALUES_MAX + 1)) == 400
