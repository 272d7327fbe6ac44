"""Unauthorised peers and invalid messages are rejected with a reason, and the store is unchanged."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from pathlib import Path

import pytest

from gateway.aio.server.listener import RejectionReason
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.client import NoAnswer
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import Members, Snapshot
from gateway.cluster.incoming import client_name_of, contexts, member_dns_name
from gateway.cluster.keyvalue.guards import locked_message
from gateway.cluster.keyvalue.rejections import AGENT_WRITES, ErrorCause
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.membership.releases import local_release
from gateway.cluster.server.snapshots import encode_snapshot
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.commands import Put, Request, Transaction
from gateway.cluster.wire.frames import (
    VERSION,
    ClientHello,
    Hello,
    Messages,
    Part,
    SnapshotAck,
    Welcome,
    encode_frame,
)
from gateway.core.errors import GatewayError
from tests.cluster.credentials import NAME, Certificates, RawClient, certificates, make_client, running_member
from tests.support.timeouts import scaled_timeout

__all__ = ["certificates"]  # fixtures


Act = Callable[[ClusterMember, ssl.SSLContext], Awaitable[None]]


def welcome(hello: object) -> Welcome:
    is_member = isinstance(hello, Hello)
    release = local_release() if is_member else None
    return Welcome("", 1, serves_caches=False, echoes_marks=is_member, release=release)


def check_store_unchanged(
    folder: Path, certificates: Certificates, act: Act, *, name: str = member_dns_name(NAME, 2)
) -> None:
    """Run `act` against a member with the certificate of `name`, then check that the store is intact and
    works.
    """

    async def go() -> None:
        async with running_member(folder, certificates) as member:
            group_member = member.node.members[1]
            async with make_client(member, certificates) as client:
                await client.put(b"recipe", b"42")
                before, term = group_member.store.digest(), group_member.strategy.audit().term
                await act(member, contexts(certificates.files(name))[0])
                assert (group_member.store.digest(), group_member.strategy.audit().term) == (before, term)
                assert not member.failure
                await client.put(b"recipe", b"43")

    asyncio.run(go())


HELLO = Hello(VERSION, NAME, 2, 1)


@pytest.mark.parametrize(
    ("hello", "name", "reason"),
    [
        (Hello(VERSION, "other", 2, 1), member_dns_name(NAME, 2), "found cluster 'other', expected 'plant'"),
        (
            Hello(VERSION, NAME, 2, 3),
            member_dns_name(NAME, 2),
            "found a connection for member 3, but this is member 1",
        ),
        (Hello(VERSION, NAME, 9, 1), member_dns_name(NAME, 9), "unknown member 9"),
        (Hello(VERSION, NAME, 1, 1), member_dns_name(NAME, 1), "unknown member 1"),  # its own number
        (HELLO, member_dns_name(NAME, 3), "found a certificate for member-3.plant, expected member-2.plant"),
        (HELLO, client_name_of(NAME), "found a certificate for client.plant, expected member-2.plant"),
        (ClientHello(VERSION, NAME), "broker", "found a certificate for broker, expected client.plant"),
        (ClientHello(VERSION, "other"), client_name_of(NAME), "found cluster 'other', expected 'plant'"),
    ],
)
def test_peer_with_a_wrong_identity_is_rejected_with_a_reason(
    tmp_path: Path, certificates: Certificates, hello: Hello | ClientHello, name: str, reason: str
) -> None:
    async def act(member: ClusterMember, tls: ssl.SSLContext) -> None:
        caller = await RawClient.connect(member, tls)
        assert await caller.exchange(hello) == [Welcome(reason, 1, serves_caches=False)]
        assert await caller.exchange(Messages(())) == []  # disconnected
        caller.close()

    check_store_unchanged(tmp_path, certificates, act, name=name)


def test_expired_or_foreign_certificates_and_old_tls_are_rejected(
    tmp_path: Path, certificates: Certificates, caplog: pytest.LogCaptureFixture
) -> None:
    name = member_dns_name(NAME, 2)
    ended = contexts(certificates.files(name, days=-1))[0]
    foreign = contexts(certificates.files(name, is_foreign=True))[0]
    old = contexts(certificates.files(name))[0]
    old.minimum_version = old.maximum_version = ssl.TLSVersion.TLSv1_2

    async def act(member: ClusterMember, _: ssl.SSLContext) -> None:
        for tls in (ended, foreign, old):
            rejected_before = member.incoming.listener.refused[RejectionReason.HANDSHAKE]
            # with TLS 1.3 the client finishes its handshake before the server verifies it
            with suppress(OSError):
                caller = await RawClient.connect(member, tls)
                with closing(caller):
                    assert await caller.exchange(HELLO) == []
            # a counter
            while member.incoming.listener.refused[RejectionReason.HANDSHAKE] == rejected_before:  # noqa: ASYNC110
                await asyncio.sleep(0.005)

    with caplog.at_level(logging.WARNING):
        check_store_unchanged(tmp_path, certificates, act)
    reasons = [str(getattr(record, "reason", "")) for record in caplog.records]
    assert any("certificate has expired" in reason for reason in reasons), reasons


def test_garbage_and_unexpected_frames_end_only_their_connection(
    tmp_path: Path, certificates: Certificates
) -> None:
    async def act(member: ClusterMember, tls: ssl.SSLContext) -> None:
        unencrypted = await RawClient.connect(member, None)
        await unencrypted.exchange(b"GET / HTTP/1.1\r\n\r\n")
        unencrypted.close()
        for talk in (
            (b"\x00\x00\x00\x05hello",),
            (b"\xff" * 8,),
            (HELLO, HELLO),
            (HELLO, b"\x7f\x00\x00\x00"),
            (HELLO, Messages(((1, b"\x00no message"),))),
            (HELLO, Messages(((1, b""),))),
        ):
            caller = await RawClient.connect(member, tls)
            for frame in talk[:-1]:
                assert await caller.exchange(frame) == [welcome(frame)]
            assert await caller.exchange(talk[-1]) == [], talk
            caller.close()

    check_store_unchanged(tmp_path, certificates, act)


def test_replayed_messages_change_nothing(tmp_path: Path, certificates: Certificates) -> None:
    """An old heartbeat and an old vote, recorded and sent again."""
    algorithm = RaftAlgorithm(Settings())
    from gateway.cluster.consensus.raft.messages import Append, Vote

    old = tuple(
        (1, b"\x00" + algorithm.encode(message))
        for message in (Append(0, 0, 0, 5, 1), Vote(0, 10, 1), Vote(0, 10, 1))
    )

    async def act(member: ClusterMember, tls: ssl.SSLContext) -> None:
        caller = await RawClient.connect(member, tls)
        assert await caller.exchange(HELLO) == [welcome(HELLO)]
        caller._writer.write(encode_frame(Messages(old)) * 3)
        await asyncio.sleep(0.05)
        caller.close()

    check_store_unchanged(tmp_path, certificates, act)


def test_corrupt_or_older_snapshots_are_not_installed(tmp_path: Path, certificates: Certificates) -> None:
    store = Store()
    store.apply(1, Request(0, Put(b"recipe", b"older")))
    intact = encode_snapshot(Snapshot(1, 1, Members((1, 2))), store.encode())
    corrupted = intact[:-1] + bytes((intact[-1] ^ 1,))

    async def act(member: ClusterMember, tls: ssl.SSLContext) -> None:
        for data, expected in ((corrupted, []), (intact, [SnapshotAck()])):
            hello = Hello(VERSION, NAME, 2, 1, group=1, term=0, size=len(data))
            caller = await RawClient.connect(member, tls)
            assert await caller.exchange(hello) == [welcome(hello)]
            assert await caller.exchange(Part(data)) == expected
            caller.close()
        item = member.node.members[1].store.get(b"recipe")
        assert item is not None
        assert item.value == b"42"

    check_store_unchanged(tmp_path, certificates, act)


@pytest.mark.integration
def test_invalid_client_requests_get_a_reason(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def go() -> None:
        async with running_member(tmp_path, certificates) as member:
            async with make_client(member, certificates) as client:
                with pytest.raises(GatewayError, match="found a key of 0 bytes, expected 1 to 1024"):
                    await client.put(b"", b"v")
                assert await client.range(b"a", b"z", limit=10) == ()
            monkeypatch.setattr("gateway.cluster.client._RETRY_DELAY_S", 1)  # each retry is a handshake
            with pytest.raises(NoAnswer, match=r"found a certificate for broker, expected client\.plant"):
                async with make_client(member, certificates, "broker", patience_s=min(scaled_timeout(1), 30)):
                    pass

    asyncio.run(go())


def test_release_on_probation_logs_nothing_that_the_previous_one_cannot_read(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EDGE_GATEWAY_FORMATS", "log=2,store=1")

    async def go() -> None:
        async with running_member(tmp_path, certificates) as member:
            responses: list[object] = []
            group_member, now_ns = member.node.members[1], member._clock.monotonic_ns()
            group_member.submit(
                Transaction((), (Put(b"k", b"v"),) * 129), responses.append, now_ns, until_ns=now_ns + 10**10
            )
            assert len(responses) == 1
            assert "this release is on probation" in str(responses[0])

    asyncio.run(go())


RELEASED_ERRORS = {
    "k is locked: only the agent of this site writes it, and classifies it": ErrorCause.NEEDS_AGENT,
    "k is locked: kept until 2040": ErrorCause.DENIED,
    "k may not be stored at south: the rule * allows it only at north": ErrorCause.DENIED,
    "south rejected the write: found k: expected the same rules at all sites": ErrorCause.DENIED,
    "the session is not known: open a new one": ErrorCause.UNKNOWN_SESSION,
    "there is no lease 90": ErrorCause.UNKNOWN_LEASE,
    "a key that this needs has changed": ErrorCause.PRECONDITION_CHANGED,
    "k is locked: north is writing it": ErrorCause.OTHER,
}


@pytest.mark.parametrize(("text", "cause"), RELEASED_ERRORS.items())
def test_errors_of_released_peers_are_recognised_but_not_in_the_name_of_a_guarded_key(text, cause):
    assert ErrorCause.parse(text) is cause
    assert ErrorCause.parse(locked_message(text.encode(), AGENT_WRITES.encode())) is ErrorCause.NEEDS_AGENT
    assert ErrorCause.parse(locked_message(text.encode(), b"kept until 2040")) is ErrorCause.DENIED
