"""Three real gateways all accept each other's tokens, and all reject a revoked one within 2 s."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from gateway.cluster.storage.generated import storage_service_pb2 as m
from tests.cluster.members import STABLE_ELECTION, Members
from tests.cluster.storage.storage_process import Metadata, Storage
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(300)]


@pytest.fixture
def storages(tmp_path: Path) -> Iterator[list[Storage]]:
    members = Members(tmp_path, site={"storage": {"listen": "127.0.0.1:0"}}, election=STABLE_ELECTION)
    members.start_all()
    platforms = [Storage(gateway) for gateway in members.gateways.values()]
    for platform in platforms:
        platform.start()
    yield platforms
    for platform in platforms:
        platform.kill()
    members.stop()


def code_at(storage: Storage, metadata: Metadata) -> grpc.StatusCode | None:
    """Return the error code of a read, or None if it succeeds."""
    request = m.ReadRequest(key="a", freshness=m.FRESHNESS_MAY_BE_OLD)
    with grpc.insecure_channel(storage.address) as channel:
        try:
            StorageServiceStub(channel).Read(request, metadata=metadata, timeout=scaled_timeout(10))
        except grpc.RpcError as error:
            return error.code()  # type: ignore[attr-defined,no-any-return]  # every call has one
    return None


def test_tokens_and_revocation_apply_at_all_members(storages: list[Storage]) -> None:
    first, *others = storages
    metadata = first.log_in("mes", "read,write *")
    with grpc.insecure_channel(first.address) as channel:
        request = m.WriteRequest(write=m.Write(key="a", value=b"1"))
        StorageServiceStub(channel).Write(request, metadata=metadata, timeout=scaled_timeout(10))
    for platform in others:
        until(lambda platform=platform: code_at(platform, metadata) is None, "its token at another member")
    assert "mes is revoked" in first.app("revoke", "mes")
    began_s = time.monotonic()
    ended = grpc.StatusCode.UNAUTHENTICATED
    for platform in storages:
        until(
            lambda platform=platform: code_at(platform, metadata) is ended,
            "its token to be rejected",
            within_s=2,
        )
    print(f"out at all members after {time.monotonic() - began_s:.2f} s")
