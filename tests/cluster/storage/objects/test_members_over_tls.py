"""Members connect to each other only if the certificate matches the one recorded in the store."""

from __future__ import annotations

import asyncio
from pathlib import Path

import grpc
import pytest

from gateway.api.certificates import AUTHORITY, CertificateInfo, prepare
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, digest_of
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.exchange import ChunkExchange
from gateway.cluster.storage.objects.members import ChunkHolder, MemberRecord
from gateway.cluster.storage.server_certificate import ServerCertificate
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.storage.objects.site import MovedClock


class Key:
    value = bytes(range(32))


def certificate(directory: Path) -> CertificateInfo:
    directory.mkdir()
    return prepare(directory, ["gw1.plant"])


def test_chunk_is_sent_only_to_a_member_with_the_recorded_certificate(tmp_path: Path) -> None:
    info, other = certificate(tmp_path / "own"), certificate(tmp_path / "other")
    trusts = {
        (tmp_path / "own" / AUTHORITY).read_text(): True,
        Path(info.file).read_text(): True,  # the site's own certificate is trusted directly
        (tmp_path / "other" / AUTHORITY).read_text(): False,
        Path(other.file).read_text(): False,
    }

    async def main() -> None:
        disk = ChunkDisk(ChunkFiles(tmp_path / "chunks", RealFileSystem()))
        server = grpc.aio.server()
        server.add_generic_rpc_handlers((ChunkExchange(disk, Key(), None).handler(),))
        port = server.add_secure_port("127.0.0.1:0", ServerCertificate(info).credentials)
        await server.start()
        for trust, is_welcome in trusts.items():
            record = MemberRecord(f"127.0.0.1:{port}", certificate=trust, name="gw1.plant")
            holder = ChunkHolder("1", record, key=Key(), clock=MovedClock())
            try:
                if is_welcome:
                    await holder.keep(digest_of(b"1"), b"1")
                    assert await holder.read(digest_of(b"1")) == b"1"
                else:
                    with pytest.raises(GatewayError, match="member 1"):
                        await holder.read(digest_of(b"1"))
                    assert holder.is_away
            finally:
                await holder.close()
        await server.stop(0)
        disk.close()

    asyncio.run(main())
