"""Audit records for applications: each kind at most once a minute, regardless of the caller."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import VERSION, AccessEvent, FrameReader, Welcome, encode_frame
from gateway.cluster.storage.applications.access_notes import address_of
from gateway.cluster.storage.applications.issuer import InvalidCredentialsError
from gateway.cluster.storage.errors import Failure
from tests.cluster.storage.applications.site import Member


def test_each_kind_is_audited_once_a_minute_with_a_skipped_count() -> None:
    async def run() -> None:
        member, audited = Member(), []
        member.notes.send = audited.append
        secret = await member.add("mes", "read recipes/*")
        for _ in range(3):
            token = (await member.issuer.issue("mes", secret, "ipv4:10.0.0.5:40000")).token
            for id_, attempt in (("mes", "x"), ("nobody", secret), ("no one", secret)):
                with pytest.raises(InvalidCredentialsError):
                    await member.issuer.issue(id_, attempt, "10.0.0.6")
            with pytest.raises(Failure):
                member.judge.caller(token[:-9], 0, "")
        assert audited == [
            AccessEvent("mes", "10.0.0.5", "log-in"),
            AccessEvent("mes", "10.0.0.6", "log-in", "", "wrong secret"),
            AccessEvent("nobody", "10.0.0.6", "log-in", "", "unknown application"),
            AccessEvent("", "", "use-token", "", audited[3].why_not),
        ]
        member.clock.advance(61)
        await member.issuer.issue("mes", secret, "10.0.0.5")
        assert audited[4:] == [AccessEvent("mes", "10.0.0.5", "log-in", skipped=2)]

    asyncio.run(run())


def test_records_are_buffered_until_the_gateway_is_reachable(tmp_path: Path) -> None:
    async def run() -> None:
        received: list[object] = []
        has_gone = asyncio.Event()

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            frames = FrameReader()
            writer.write(encode_frame(Welcome(VERSION, "gw1")))
            while len(received) < len(notes):
                received.extend(frames.receive(await reader.read(1000)))
            writer.close()

        def ignore(*_: object) -> None:
            """Ignore all other callbacks."""

        link = GatewayLink(tmp_path / "socket", tags=ignore, changed=ignore, alarms=ignore, lost=has_gone.set)
        notes = [AccessEvent(name, "10.0.0.5", "log-in") for name in ("mes", "press")]
        for access_note in notes:
            link.send_audit_entry(access_note)
        server = await asyncio.start_unix_server(serve, tmp_path / "socket")
        running = asyncio.create_task(link.run())
        await has_gone.wait()
        assert received == notes
        running.cancel()
        server.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("peer", "address"),
    [
        ("ipv4:10.0.0.5:40312", "10.0.0.5"),
        ("ipv6:%5Bfd00::5%5D:40312", "fd00::5"),
        ("ipv6:[fd00::5]:40312", "fd00::5"),
        ("fd00::5", "fd00::5"),
        ("", ""),
    ],
)
def test_client_address_is_extracted_from_the_peer_string(peer: str, address: str) -> None:
    assert address_of(peer) == address
