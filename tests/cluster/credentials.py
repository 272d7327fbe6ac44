"""Certificates, key rings and callers for authenticating to a cluster member."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tls import TlsFiles
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.client import ClusterClient
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import Members
from gateway.cluster.incoming import Identity, client_name_of, contexts, member_dns_name
from gateway.cluster.keyring import Keyring, Secret, read_public
from gateway.cluster.peers import MemberAddress
from gateway.cluster.server.node import GroupSpec
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.frames import Frame, FrameReader, encode_frame
from gateway.disk.filesystem import RealFileSystem
from gateway.features.demo.ports import free_port
from tests.support.certificates import Authority
from tests.support.timeouts import scaled_timeout

HOST = "127.0.0.1"
NAME = "plant"


class Certificates:
    """Issues certificates from the plant's authority or from a foreign one."""

    def __init__(self, folder: Path) -> None:
        self._own = Authority(folder, "ca")
        (folder / "foreign").mkdir()
        self._foreign = Authority(folder / "foreign", "ca")

    def files(self, dns: str, *, days: int = 1, is_foreign: bool = False) -> TlsFiles:
        """Return TLS files with a new certificate and the plant's authority as the trusted CA."""
        authority = self._foreign if is_foreign else self._own
        cert, key = authority.issue(f"{dns}{days}", dns=dns, days=days)
        return TlsFiles(ca=self._own.file, cert=cert, key_file=key)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(tmp_path_factory.mktemp("certificates"))


@asynccontextmanager
async def running_member(folder: Path, certificates: Certificates) -> AsyncIterator[ClusterMember]:
    """Run member 1 as the only voter. It also has the address of a member 2, which is not running."""
    client, server = contexts(certificates.files(member_dns_name(NAME, 1)))
    addresses = {1: MemberAddress(HOST, 0), 2: MemberAddress(HOST, free_port())}
    member = ClusterMember(
        folder,
        {1: GroupSpec(Members((1,)), RaftAlgorithm(Settings()))},
        Identity(NAME, 1, client, server),
        places=addresses,
        listen=addresses[1],
        filesystem=RealFileSystem(),
        clock=SystemClock(),
    )
    running = asyncio.ensure_future(member.run())
    try:
        while member.incoming.listener.bound is None or not member.node.members[1].leader:
            await asyncio.sleep(0.005)
            assert not member.failure, member.failure
        yield member
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


class RawClient:
    """A raw client that can send arbitrary frames."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._frames = FrameReader()

    @classmethod
    async def connect(cls, member: ClusterMember, tls: ssl.SSLContext | None) -> RawClient:
        bound = member.incoming.listener.bound
        assert bound is not None
        name = None if tls is None else member_dns_name(NAME, 1)
        return cls(*await asyncio.open_connection(*bound, ssl=tls, server_hostname=name))

    async def exchange(self, *frames: Frame | bytes) -> list[Frame]:
        """Send frames and return the frames of the first response."""
        data = b"".join(frame if isinstance(frame, bytes) else encode_frame(frame) for frame in frames)
        self._writer.write(data)
        return self._frames.read(await self._reader.read(65536))

    def close(self) -> None:
        self._writer.close()


def make_client(
    member: ClusterMember,
    certificates: Certificates,
    name: str = "",
    *,
    others: Mapping[int, MemberAddress] | None = None,
    patience_s: float | None = None,
) -> ClusterClient:
    bound = member.incoming.listener.bound
    assert bound is not None
    tls = contexts(certificates.files(name or client_name_of(NAME)))[0]
    addresses = {1: MemberAddress(*bound), **(others or {})}
    return ClusterClient(
        NAME, addresses, clock=SystemClock(), tls=tls, patience_s=patience_s or scaled_timeout(1)
    )


SECRETS = {name: Secret.make(name) for name in ("member-1", "member-2", "member-3", "client-recipes")}
PUBLIC = "\n".join(["# all of them", "", *(secret.public_line() for secret in SECRETS.values())])


def rings(folder: Path, cluster: str = "plant", group: int = 1) -> dict[str, Keyring]:
    path = folder / "members.public"
    path.write_text(PUBLIC)
    public = read_public(path)
    return {name: Keyring(secret, public, cluster=cluster, group=group) for name, secret in SECRETS.items()}
