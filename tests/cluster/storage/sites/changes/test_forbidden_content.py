"""The content of an object or a file does not stay at a site that `at` forbids."""

from __future__ import annotations

from pathlib import Path

import edge_gateway as eg
import pytest

from gateway.cluster.rule_guards import RuleGuards
from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated.error_pb2 import REASON_DENIED
from gateway.cluster.storage.generated.object_service_pb2 import PutChunksRequest
from tests.cluster.storage.objects.object_rig import expect_failure, with_member
from tests.cluster.storage.objects.site import Member
from tests.cluster.storage.sites.agreement.programs import make_rule
from tests.cluster.storage.sites.site_processes import RealSites
from tests.support.timeouts import scaled_timeout

RULE = {"match": "a/*", "at": ["north"]}
NOT_HERE = "a/1 may not be stored at south"
SECRET = b"stays at north\xff"


def test_upload_that_names_its_key_is_rejected_before_the_first_chunk(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        member.objects.service.guards = RuleGuards([make_rule(**RULE)], "south")
        # Do not write: the gRPC client loses the error details if a rejection crosses a write.
        forbidden = member.stub.PutChunks(metadata=(("object-key-bin", b"a/1"),))
        assert NOT_HERE in await expect_failure(forbidden.read(), REASON_DENIED)
        allowed = member.stub.PutChunks([PutChunksRequest(data=b"1")], metadata=(("object-key-bin", b"b/1"),))
        assert [response.receipt.size async for response in allowed] == [1]

    with_member(tmp_path, scene)


def test_rejected_commit_discards_unreferenced_chunks(tmp_path: Path) -> None:
    async def scene(member: Member) -> None:
        member.objects.service.guards = RuleGuards([make_rule(**RULE)], "south")
        shared = bytes(CHUNK_BYTES)
        await member.upload("b/1", shared)
        before = member.chunk_files()
        assert NOT_HERE in await expect_failure(member.upload("a/1", shared + SECRET), REASON_DENIED)
        assert member.chunk_files() == before
        assert (await member.download("b/1"))[1] == shared

    with_member(tmp_path, scene)


@pytest.mark.kills
def test_the_command_and_the_client_leave_nothing_on_the_disk(tmp_path: Path) -> None:
    south, file = RealSites(tmp_path, rules=[RULE])["south"], tmp_path / "file"
    file.write_bytes(SECRET * 500_000)
    try:
        south.start()
        assert NOT_HERE in south.cluster("put", "a/1", "--file", str(file))
        storage = south.storages[1]
        name, secret = storage.credentials()
        client = eg.Client(storage.address, application=name, secret=secret, timeout_s=scaled_timeout(15))
        with client, file.open("rb") as source:
            with pytest.raises(eg.Denied, match=NOT_HERE):
                client.upload("a/1", source)
            assert source.tell() == CHUNK_BYTES
    finally:
        south.stop()
    files = [path for path in south.members.gateways[1].state.rglob("*") if path.is_file()]
    assert not [path for path in files if SECRET in path.read_bytes()]
