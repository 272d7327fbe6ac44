"""MLLP over mutual TLS, against the `hl7` package and Python's ssl module."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path

import pytest

from drivers.hl7.config import Hl7Source
from drivers.hl7.receiver import Hl7Receiver
from gateway.aio.tls import verifying_context
from gateway.core.errors import LinkError
from gateway.features.demo.ports import free_port
from tests.aio.memory import until
from tests.drivers.hl7.input_rig import Intake
from tests.drivers.hl7.receivers import destination, message, outgoing
from tests.support.certificates import Authority
from tests.support.peers import require


def keys(authority: Authority, name: str) -> dict[str, str]:
    certificate, key = authority.issue(name, dns="localhost")
    return {
        "transport": "tls",
        "ca": str(authority.file),
        "cert": str(certificate),
        "key_file": str(key),
    }


def context(files: dict[str, str], *, is_server: bool) -> ssl.SSLContext:
    purpose = ssl.Purpose.CLIENT_AUTH if is_server else ssl.Purpose.SERVER_AUTH
    tls = ssl.create_default_context(purpose, cafile=files["ca"])
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(files["cert"], files["key_file"])
    return tls


@pytest.mark.interop
def test_third_party_receiver_sees_client_certificate(tmp_path: Path) -> None:
    require("hl7")
    authority = Authority(tmp_path, "clinic")

    async def work() -> None:
        from hl7.mllp import start_hl7_server

        subjects: list[str] = []

        async def serve(reader, writer) -> None:
            names = writer.get_extra_info("peercert")["subject"]
            subjects.append(str(names))
            writer.writemessage((await reader.readmessage()).create_ack())
            await writer.drain()

        server = await start_hl7_server(
            serve, host="127.0.0.1", port=0, ssl=context(keys(authority, "lab"), is_server=True)
        )
        port = server.sockets[0].getsockname()[1]
        async with server:
            async with destination(
                port, **{**keys(authority, "gateway"), "host": f"localhost:{port}"}
            ) as sender:
                assert await sender.send(outgoing(message(1))) is None
            untrusted = Authority(tmp_path / "other", "somebody")
            async with destination(port, **{**keys(untrusted, "x"), "host": f"localhost:{port}"}) as sender:
                with pytest.raises(LinkError, match="certificate"):
                    await sender.send(outgoing(message(2)))
        assert len(subjects) == 1
        assert "gateway" in subjects[0]

    (tmp_path / "other").mkdir()
    asyncio.run(work())


async def send_without_certificate(port: int, authority: Authority) -> None:
    unknown = verifying_context(file=authority.file)
    reader, writer = await asyncio.open_connection("localhost", port, ssl=unknown)
    try:
        writer.write(b"\x0b" + message(2) + b"\x1c\r")
        await reader.readuntil(b"\x1c\r")
    finally:
        writer.close()


def test_senders_need_a_client_certificate(tmp_path: Path) -> None:
    authority, intake, port = Authority(tmp_path, "clinic"), Intake(), free_port()
    model = {"driver": "hl7", "listen": f"127.0.0.1:{port}", **keys(authority, "gateway")}

    async def work() -> None:
        source = Hl7Receiver(Hl7Source.model_validate(model))
        running = asyncio.create_task(source.run(intake))
        await until(lambda: source.listener and source.listener.bound)
        client_tls = context(keys(authority, "his"), is_server=False)
        reader, writer = await asyncio.open_connection("localhost", port, ssl=client_tls)
        writer.write(b"\x0b" + message(1) + b"\x1c\r")
        assert b"MSA|AA" in await reader.readuntil(b"\x1c\r")
        writer.close()
        with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
            await send_without_certificate(port, authority)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(work())
    assert intake.taken == [message(1)]
