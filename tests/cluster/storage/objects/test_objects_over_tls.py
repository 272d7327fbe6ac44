"""Two real gateways in a production setup: TLS, an application with a token, and all chunks on both."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from gateway.cluster.storage.generated.application_service_pb2 import GetTokenRequest
from gateway.cluster.storage.generated.object_service_pb2 import CommitRequest, PutChunksRequest
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.support.grpc_stubs.application_service_pb2_grpc import ApplicationServiceStub
from tests.support.grpc_stubs.object_service_pb2_grpc import ObjectServiceStub
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

pytestmark = pytest.mark.kills


@pytest.fixture
def site(tmp_path: Path) -> Iterator[dict[int, Storage]]:
    members = Members(tmp_path, 2, site={"storage": {"listen": "127.0.0.1:0", "tls": "always"}})
    storages = {number: Storage(gateway) for number, gateway in members.gateways.items()}
    try:
        members.start_all()
        for storage in storages.values():
            storage.start()
        yield storages
    finally:
        for storage in storages.values():
            storage.kill()
        members.stop()


def test_members_replicate_chunks_over_tls(site: dict[int, Storage]) -> None:
    output = site[1].app("add", "camera", "--may", "read,write pictures/*")
    secret = re.search(r"gws_\S+", output)
    assert secret, output
    folders = [storage.gateway.state / "storage-files" for storage in site.values()]
    credentials = grpc.ssl_channel_credentials((folders[0] / "authority.pem").read_bytes())
    port = site[1].address.rpartition(":")[2]
    with grpc.secure_channel(f"localhost:{port}", credentials) as channel:

        def token() -> str:
            request = GetTokenRequest(id="camera", secret=secret[0])
            try:
                return ApplicationServiceStub(channel).GetToken(request, timeout=scaled_timeout(10)).token
            except grpc.RpcError:
                return ""

        metadata = (("authorization", f"Bearer {until(token, 'a token')}"),)
        stub, data = ObjectServiceStub(channel), b"picture" * 1000

        def upload() -> bool:
            """Try the upload, which succeeds once both members have joined."""
            try:
                responses = stub.PutChunks(
                    iter([PutChunksRequest(data=data)]), metadata=metadata, timeout=scaled_timeout(10)
                )
                receipts = [response.receipt for response in responses]
                request = CommitRequest(
                    key="pictures/1", chunks=receipts, sha256=hashlib.sha256(data).digest()
                )
                stub.Commit(request, metadata=metadata, timeout=scaled_timeout(10))
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.UNAVAILABLE:  # type: ignore[attr-defined]  # every call has one
                    raise
                return False
            return True

        until(upload, lambda: site[1].log)
    name = hashlib.sha256(data).hexdigest()
    assert [(folder / "objects" / name[:2] / name).read_bytes() for folder in folders] == [data, data]
