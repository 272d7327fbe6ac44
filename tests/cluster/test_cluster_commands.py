"""The `gateway cluster` commands on one gateway: large values, JSON output, and a snapshot from disk."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from gateway.cluster.wire.commands import VALUE_BYTES_MAX
from gateway.cluster.wire.watch import Compacted
from tests.cluster.members import Members

pytestmark = [pytest.mark.kills, pytest.mark.timeout(120)]


async def watch_from_a_lost_revision(members: Members, revision: int) -> None:
    async with members.client() as client:
        for _ in range(revision):
            await client.put(b"other", b"")
        with pytest.raises(Compacted):
            await anext(client.watch(b"other", from_revision=revision + 1))


def test_values_of_all_sizes_and_restore_from_a_disk_snapshot(tmp_path: Path) -> None:
    members = Members(tmp_path, 1)
    file, snapshot = tmp_path / "value", tmp_path / "store.snapshot"
    try:
        members.start_all()
        for size in (0, 8_200, VALUE_BYTES_MAX):
            file.write_text("é" * (size // 2))
            assert "put is done" in members.cluster(1, "put", "recipe/1", "--file", str(file))
            assert members.cluster(1, "get", "recipe/1").rstrip("\n") == file.read_text()
        for data in (b"x" * (VALUE_BYTES_MAX + 1), b"abc\xff"):  # too long or not text, so stored as a file
            file.write_bytes(data)
            assert "put is done" in members.cluster(1, "put", "recipe/1", "--file", str(file))
            members.cluster(1, "get", "recipe/1", "--output", str(tmp_path / "back"))
            assert (tmp_path / "back").read_bytes() == data
        assert "put is done" in members.cluster(1, "put", "recipe/2", "4 & 2 = ü?")

        entry = json.loads(members.cluster(1, "get", "recipe/2", "--json"))
        assert (entry["key"], entry["value"]) == ("recipe/2", "4 & 2 = ü?")
        lines = members.cluster(1, "get", "recipe/*", "--json").splitlines()
        assert [json.loads(line)["key"] for line in lines] == ["recipe/1", "recipe/2"]

        assert "locked by another process" in members.cluster(1, "snapshot", str(snapshot), "--from-disk")
        members.gateways[1].kill()
        assert "2 keys at revision 6" in members.cluster(1, "snapshot", str(snapshot), "--from-disk")
        config = str(members.gateways[1].config_dir)
        assert "already exists, nothing was changed" in members.cluster(1, "restore", str(snapshot), config)
        (members.gateways[1].state / "cluster").rename(tmp_path / "cluster.old")
        assert "is initialised from" in members.cluster(1, "restore", str(snapshot), config)
        members.launch(1)
        members.leader()
        assert members.cluster(1, "get", "recipe/2").strip() == "4 & 2 = ü?"
        asyncio.run(watch_from_a_lost_revision(members, 8))
    finally:
        members.stop()
