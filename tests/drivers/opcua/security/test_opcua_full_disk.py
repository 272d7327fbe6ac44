"""A server that first starts on a full disk saves its certificate later."""

from __future__ import annotations

import asyncio
from pathlib import Path

from drivers.opcua.security.certificates import CertificateFolder
from tests.simulation.gateway.machine import Machine
from tests.support.virtual_time import run

SITE = """
version: 1
gateway: {name: g}
links: {ua: {driver: opcua, role: server, listen: "127.0.0.1:4840"}}
devices: {plc: {host: "127.0.0.1:502", unit: 1, tags: {c: {at: "hr:0", type: int16}}}}
expose: [{link: ua, points: {plc/c: {}}}]
"""


def test_the_certificate_is_saved_once_there_is_space(tmp_path: Path) -> None:
    async def main() -> None:
        machine = Machine(1, tmp_path)
        machine.configure(SITE)
        await machine.start()
        machine.disk.fill()
        try:
            await asyncio.sleep(10)
            _, writer = await asyncio.open_connection("127.0.0.1", 4840)
            writer.close()
            assert not list(tmp_path.rglob("certificate.der"))  # noqa: ASYNC240 - virtual time
            assert sum("cannot save the OPC UA" in record.msg for record in machine.logs) == 1
            machine.disk.free()
            await asyncio.sleep(5)
        finally:
            await machine.stop()

    run(main())
    [file] = tmp_path.rglob("certificate.der")
    assert CertificateFolder(file.parents[1]).open_identity("urn:g", [], 0).certificate == file.read_bytes()
