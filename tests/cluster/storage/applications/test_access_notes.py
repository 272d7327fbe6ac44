"""What the audit hears of applications: each kind once a minute, whoever tries."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import VERSION, AccessNote, FrameReader, Welcome, frame_of
from gateway.cluster.storage.applications.access_notes import address_of
from gateway.cluster.storage.applications.issuer import WrongSecret
from gateway.cluster.storage.errors import Failure
from tests.cluster.storage.applications.site import Member


def test_each_kind_has_a_line_a_minute_and_the_next_one_counts_the_others() -> None:
    async def run() -> None:
        member, told = Member(), []
        member.notes.send = told.append
        secret = await member.add("mes", "read recipes/*")
        for _ in range(3):
            token = (await member.issuer.issue("mes", secret, "ipv4:10.0.0.5:40000")).token
            for id_, wrong in (("mes", "x"), ("nobody", secret), ("no one", secret)):
                with pytest.raises(WrongSecret):
                    await member.issuer.issue(id_, wrong, "10.0.0.6")
            with pytest.raises(Failure):
                member.judge.caller(token[:-9], 0, "")
        assert told == [
            AccessNote("mes", "10.0.0.5", "log-in"),
            AccessNote("mes", "10.0.0.6", "log-in", "", "its secret is wrong"),
            AccessNote("nobody", "10.0.0.6", "log-in", "", "there is no such application"),
            AccessNote("", "", "use-token", "", told[3].why_not),
        ]
        member.clock.go_on(61)
        await member.issuer.issue("mes", secret, "10.0.0.5")
        assert told[4:] == [AccessNote("mes", "10.0.0.5", "log-in", skipped=2)]

    asyncio.run(run())


def test_what_happened_while_the_gateway_was_away_is_told_once_it_is_back(tmp_path: Path) -> None:
    async def run() -> None:
        heard: list[object] = []
        has_gone = asyncio.Event()

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            frames = FrameReader()
            writer.write(frame_of(Welcome(VERSION, "gw1")))
            while len(heard) < len(notes):
                heard.extend(frames.receive(await reader.read(1000)))
            writer.close()

        def ignore(*_: object) -> None:
            """Nothing else is told."""

        link = GatewayLink(tmp_path / "socket", tags=ignore, changed=ignore, alarms=ignore, lost=has_gone.set)
        notes = [AccessNote(name, "10.0.0.5", "log-in") for name in ("mes", "press")]
        for note in notes:
            link.note(note)
        server = await asyncio.start_unix_server(serve, tmp_path / "socket")
        running = asyncio.create_task(link.run())
        await has_gone.wait()
        assert heard == notes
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
def test_the_address_of_a_client_is_plain(peer: str, address: str) -> None:
    assert address_of(peer) == address
