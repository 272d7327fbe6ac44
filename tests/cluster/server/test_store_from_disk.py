"""Without a majority, the store can be recovered from one member's disk, with any consensus algorithm."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.embedded.from_disk import save_from_disk
from gateway.cluster.embedded.member_record import MemberRecord
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server.snapshots import decode_snapshot
from gateway.core.errors import GatewayError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.in_process_cluster import NAME, InProcessCluster


@pytest.mark.integration
@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab", "pbft"])
def test_store_is_recovered_from_one_disk(tmp_path: Path, algorithm: str) -> None:
    async def go() -> int:
        async with InProcessCluster(tmp_path, algorithm) as members:
            members.start()
            leader = await members.wait_for_leader()
            for number in range(20):
                await members.put(leader, f"recipe/{number % 7}", str(number))
            return leader

    left = asyncio.run(go())
    state = tmp_path / "state"
    state.mkdir()
    (tmp_path / f"m{left}").rename(state / "cluster")
    birth = MemberRecord(NAME, left, (1, 2, 3, 4) if algorithm == "pbft" else (1, 2, 3), algorithm=algorithm)
    AtomicFile(RealFileSystem(), state / "cluster" / "member").write(msgspec.json.encode(birth))

    assert "7 keys at revision 20" in save_from_disk(tmp_path / "snapshot", state)
    store = Store.decode(decode_snapshot((tmp_path / "snapshot").read_bytes())[1])
    assert [item.value for _, item in store.range(b"", b"\xff", limit=99)] == [
        str(number).encode() for number in (14, 15, 16, 17, 18, 19, 13)
    ]


def test_no_snapshot_is_written_without_member_state(tmp_path: Path) -> None:
    with pytest.raises(GatewayError, match="not a cluster member"):
        save_from_disk(tmp_path / "snapshot", tmp_path)
    assert not (tmp_path / "snapshot").exists()
