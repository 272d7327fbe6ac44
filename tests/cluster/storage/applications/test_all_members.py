"""Three real gateways: a token of one holds at all of them, and within 2 s at none once it is revoked."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.generated.storage_service_pb2_grpc import StorageServiceStub
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Metadata, Storage
from tests.patience import patience
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.long, pytest.mark.timeout(300)]


@pytest.fixture
def storages(tmp_path: Path) -> Iterator[list[Storage]]:
    members = Members(tmp_path, site={"storage": {"listen": "127.0.0.1:0"}})
    members.begin()
    found = [Storage(gateway) for gateway in members.gateways.values()]
    for one in found:
        one.start()
    yield found
    for one in found:
        one.kill()
    members.stop()


def code_at(storage: Storage, who: Metadata) -> grpc.StatusCode | None:
    """Of a read; None where there is something to read."""
    request = m.ReadRequest(key="a", freshness=m.FRESHNESS_MAY_BE_OLD)
    with grpc.insecure_channel(storage.address) as channel:
        try:
            StorageServiceStub(channel).Read(request, metadata=who, timeout=patience(10))
        except grpc.RpcError as error:
            return error.code()  # type: ignore[attr-defined,no-any-return]  # every call has one
    return None


def test_tokens_and_their_end_are_the_same_everywhere(storages: list[Storage]) -> None:
    first, *others = storages
    who = first.log_in("mes", "read,write *")
    with grpc.insecure_channel(first.address) as channel:
        wish = m.WriteRequest(write=m.Write(key="a", value=b"1"))
        StorageServiceStub(channel).Write(wish, metadata=who, timeout=patience(10))
    for one in others:
        until(lambda one=one: code_at(one, who) is None, "its token at another member")
    assert "mes gets in no more" in first.app("revoke", "mes")
    began_s = time.monotonic()
    ended = grpc.StatusCode.UNAUTHENTICATED
    for one in storages:
        until(lambda one=one: code_at(one, who) is ended, "the end of its token", within_s=2)
    print(f"out at all members after {time.monotonic() - began_s:.2f} s")
