"""A recipient that hangs does not delay notifications to other recipients."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from gateway.config.load import load
from gateway.disk.filesystem import RealFileSystem
from gateway.features.alarms.notifications.service import Notifications
from gateway.pipeline.plan.kinds import kinds
from tests.pipeline.flow.hub_rig import ManualClock
from tests.support.timeouts import scaled_timeout

SITE = """
version: 1
gateway: {{name: gw1}}
links: {{plc: {{driver: modbus, host: 127.0.0.1}}}}
devices:
  tank:
    link: plc
    unit: 1
    tags: {{level: {{at: "ir:1", type: uint16, alarm: {{high: 90, priority: high}}}}}}
notify:
  server: {{server: "127.0.0.1:{hangs}", from: gw1@plant.example}}
  to: {{shift: {{mail: [anna@plant.example]}}, pager: {{webhook: "http://127.0.0.1:{answers}/x"}}}}
"""


async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
    writer.close()


def test_hanging_mail_server_delays_neither_the_webhook_nor_shutdown(tmp_path: Path) -> None:
    async def main() -> None:
        hangs = socket.create_server(("127.0.0.1", 0))  # accepts connections but never responds
        pager = await asyncio.start_server(respond, "127.0.0.1", 0)
        ports = {"hangs": hangs.getsockname()[1], "answers": pager.sockets[0].getsockname()[1]}
        (tmp_path / "gateway.yaml").write_text(SITE.format(**ports))
        alarms: Any = SimpleNamespace(
            current=list,
            find=lambda _name: None,
            subscribe=lambda _callback: lambda: None,
            report=lambda *_: None,
            lost=lambda _: None,
        )
        service = Notifications(
            alarms=lambda: alarms,
            clock=ManualClock(),
            filesystem=RealFileSystem(),
            state=tmp_path,
            launch=lambda _name, work: work.close(),
            publish=None,  # type: ignore[arg-type]  # there is no uplink
        )
        await service.start(load(tmp_path, kinds()))
        mail = asyncio.create_task(service.test("shift"))
        link, _ = await asyncio.get_running_loop().run_in_executor(None, hangs.accept)
        async with asyncio.timeout(scaled_timeout(5)):  # the mail would take six times as long
            assert await service.test("pager") == ""
            assert not mail.done()
            await service.stop()
        link.close()
        hangs.close()
        assert "127.0.0.1" in await mail
        pager.close()

    asyncio.run(main())
