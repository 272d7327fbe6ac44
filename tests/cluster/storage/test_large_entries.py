"""Responses stay within one message, however large the labels are."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.limits import PAGE_BYTES
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members
from tests.cluster.storage.serving import expect_error, serving

LABELS = {f"label{number}": {"text": "x" * 1000} for number in range(60)}
KEYS = [f"k/{number:02}" for number in range(75)]


@in_loop
async def test_labels_count_towards_the_response_size(tmp_path: Path) -> None:
    async with members(tmp_path) as (member,):
        storage = member.storage
        for at in range(0, len(KEYS), 15):
            writes = [m.Write(key=key, value=b"", labels=LABELS) for key in KEYS[at : at + 15]]
            revision = (await storage.WriteMany(m.WriteManyRequest(writes=writes))).revision
        requests: list[tuple[Any, Any]] = [
            (storage.List, m.ListRequest()),
            (storage.Query, m.QueryRequest(min_revision=revision)),
        ]
        for call, request in requests:
            keys: list[str] = []
            while not keys or request.page_token:
                page = await call(request)
                assert page.ByteSize() < PAGE_BYTES + 100_000
                keys += [entry.address.key for entry in page.entries]
                request.page_token = page.next_page_token
            assert keys == KEYS
        code, _, fault = await expect_error(storage.ReadMany(m.ReadManyRequest(keys=KEYS)))
        assert (code, fault.field) == (grpc.StatusCode.INVALID_ARGUMENT, "keys")
        assert fault.expected == "fewer keys in one call"
        assert len((await storage.ReadMany(m.ReadManyRequest(keys=KEYS[:65]))).entries) == 65


@in_loop
async def test_a_value_larger_than_a_message_is_invalid() -> None:
    async with serving() as rig:
        request = m.WriteRequest(write={"key": "k", "value": bytes(5_000_000)})
        code, text, _ = await expect_error(rig.storage.Write(request))
        assert code is grpc.StatusCode.INVALID_ARGUMENT
        assert "store larger data as an object" in text


@in_loop
async def test_a_watch_has_heartbeats_while_only_other_keys_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.copy.HEARTBEAT_S", 3600)  # the subscription is never idle
    monkeypatch.setattr("gateway.cluster.storage.rpc.storage_service.HEARTBEAT_S", 0)
    async with serving() as rig:
        watch = rig.storage.Watch(m.WatchRequest(ranges=[{"prefix": "a"}, {"prefix": "c"}]))
        await watch.read()
        written = await rig.storage.Write(m.WriteRequest(write={"key": "b", "value": b""}))
        assert await watch.read() == m.WatchResponse(revision=written.revision)
        watch.cancel()
