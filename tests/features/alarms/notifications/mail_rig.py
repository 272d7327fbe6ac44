"""A real SMTP server and sample notifications."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from gateway.features.alarms.notifications.config import MailServer
from gateway.features.alarms.notifications.outbox import NotificationEntry
from gateway.features.alarms.payloads import AlarmView
from gateway.features.demo.ports import free_port
from tests.support.peers import LOOPBACK, require
from tests.support.timeouts import scaled_timeout

ANNA = "anna@plant.example"


class Mailbox:
    """An SMTP handler that replies to RCPT with the code in the address (`550@plant.example`).

    QUIT always fails.
    """

    def __init__(self) -> None:
        self.delivered: list[list[str]] = []
        self.contents: list[bytes] = []

    async def handle_RCPT(
        self, _server: Any, _session: Any, envelope: Any, address: str, _options: Any
    ) -> str:
        if address[:3].isdigit():
            return f"{address[:3]} no"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        self.delivered.append(envelope.rcpt_tos)
        self.contents.append(envelope.content)
        return "250 OK"

    async def handle_QUIT(self, *_: Any) -> str:
        return "421 going down"


def mail_server(port: int, **keys: Any) -> MailServer:
    return MailServer.model_validate({"server": f"{LOOPBACK}:{port}", "from": "gw1@plant.example", **keys})


@contextlib.contextmanager
def serving(**options: Any) -> Iterator[tuple[Mailbox, int]]:
    require("aiosmtpd")
    from aiosmtpd.controller import Controller

    box = Mailbox()
    controller = Controller(
        box, hostname=LOOPBACK, port=free_port(), ready_timeout=scaled_timeout(10), **options
    )
    controller.start()
    try:
        yield box, controller.port
    finally:
        controller.stop()


def sample_notification(what: str = "new", **fields: Any) -> NotificationEntry:
    defaults = {
        "name": "tank/level:high", "state": "active", "priority": "high", "device": "tank", "tag": "level",
        "condition": "high", "text": "Feed tank above 90 %", "active": True, "acknowledged": False,
        "confirmed": False, "value": 91, "unit": "%", "limit": 90.0, "quality": "good",
        "since": "2026-05-01T07:10:51.317Z", "changed": "2026-05-01T07:12:00Z", "sequence": 1,
    }  # fmt: skip
    return NotificationEntry(what=what, alarm=AlarmView(**{**defaults, **fields}))
