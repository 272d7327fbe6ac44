"""One attempt to deliver a message by mail, webhook or MQTT."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.aio.blocking_call import BlockingCall
from gateway.core.alarms import AlarmPriority
from gateway.core.figures import rfc3339
from gateway.features.alarms.notifications.config import MailServer, Recipient
from gateway.features.alarms.notifications.mail import (
    ContentRefused,
    NotSent,
    Rejection,
    UplinkUnavailable,
    read_secret,
    send_mail,
)
from gateway.features.alarms.notifications.outbox import Piece, worst_first
from gateway.features.alarms.notifications.template import render_body, render_headers
from gateway.features.alarms.notifications.text import Sender, body, subject
from gateway.features.alarms.notifications.uplink_message import Publish, publish
from gateway.features.alarms.notifications.webhook import post

_log = logging.getLogger("gateway.notify")
T = TypeVar("T")

# Limit (Notifications): `{text}` in a webhook's template. Slack and ntfy do not show much longer texts.
# Beyond: The remaining alarms follow in the next messages.
TEXT_BYTES_MAX: Final = 3000


class AlarmMessage(msgspec.Struct, frozen=True, kw_only=True):
    """The JSON that is posted or published."""

    type: str = "alarms"  # or "test"
    id: str  # the same in a retry
    gateway: str
    site: str
    time: str
    alarms: tuple[Piece, ...] = ()
    more: int = 0  # entries that follow in later messages


class Message(msgspec.Struct, frozen=True, kw_only=True):
    """What is to be sent. A test has a `test_text` and no entries."""

    id: str
    wall_ns: int
    pieces: tuple[Piece, ...] = ()
    more: int = 0
    test_text: str = ""


class Courier:
    """Formats and sends messages for one configuration."""

    def __init__(self, sender: Sender, server: MailServer | None, publish: Publish) -> None:
        self.sender: Final = sender
        self._server: Final = server
        self._publish: Final = publish

    def fits(self, recipient: Recipient, pieces: Sequence[Piece]) -> bool:
        """Return whether these entries fit into one message."""
        if recipient.body is None:
            return True
        return len(body(self.sender, pieces, more=999_999).encode()) <= TEXT_BYTES_MAX

    async def send(
        self, recipient: Recipient, addresses: Sequence[str], message: Message
    ) -> dict[str, Rejection]:
        """Send a message and return the addresses that did not get it. Only cancellation raises."""
        try:
            return await self._send(recipient, addresses, message)
        except ContentRefused as error:
            return dict.fromkeys(addresses, Rejection(str(error), is_about_content=True))
        except UplinkUnavailable as error:
            return dict.fromkeys(addresses, Rejection(str(error), is_about_uplink=True))
        except NotSent as error:
            reason = str(error)
        except Exception as error:  # noqa: BLE001 - any failure must lead to a backoff and an alarm
            _log.exception("unexpected error while sending a notification")
            reason = f"unexpected {type(error).__name__}; the log has the details"
        return dict.fromkeys(addresses, Rejection(reason))

    async def _send(
        self, recipient: Recipient, addresses: Sequence[str], message: Message
    ) -> dict[str, Rejection]:
        if recipient.mqtt is not None:
            await publish(self._publish, recipient.mqtt, msgspec.json.encode(self._payload(message)))
        elif recipient.webhook is not None:
            await _in_thread(lambda: self._post(recipient, message))
        else:
            server = self._server
            assert server is not None  # the configuration has been checked
            return await _in_thread(lambda: send_mail(server, addresses, *self._texts(message)))
        return {}

    def _texts(self, message: Message) -> tuple[str, str]:
        """Return the subject and the text."""
        if not message.pieces:
            return f"[{self.sender.gateway}] test", message.test_text
        return subject(self.sender, message.pieces), body(self.sender, message.pieces, more=message.more)

    def _payload(self, message: Message) -> AlarmMessage:
        return AlarmMessage(
            type="alarms" if message.pieces else "test",
            id=message.id,
            gateway=self.sender.gateway,
            site=self.sender.site,
            time=rfc3339(message.wall_ns),
            alarms=tuple(worst_first(message.pieces)),
            more=message.more,
        )

    def _post(self, recipient: Recipient, message: Message) -> None:
        payload = self._payload(message)
        line, text = self._texts(message)
        # A test sounds like the least urgent alarm that passes the filter, and "over" is never loud.
        least = AlarmPriority.LOW if message.pieces else AlarmPriority[recipient.priority.upper()]
        priority = max([piece.priority for piece in message.pieces if piece.what != "over"], default=least)
        values = msgspec.structs.asdict(payload) | {
            "subject": line,
            "text": text.encode()[:TEXT_BYTES_MAX].decode(errors="ignore"),
            "priority": priority.name.lower(),
            "level": priority + 1,
            "count": len(message.pieces),
            "link": self.sender.console and f"{self.sender.console}/alarms",
        }
        post(
            recipient.webhook or "",
            None if recipient.secret_file is None else Path(recipient.secret_file),
            message.id,
            msgspec.json.encode(payload) if recipient.body is None else render_body(recipient.body, values),
            now_s=message.wall_ns // 1_000_000_000,
            headers=render_headers(recipient, values, _token(recipient.token_file)),
            ca=recipient.ca,
        )


def _token(file: str | None) -> str | None:
    if file is None:
        return None
    token = read_secret(Path(file)).strip().decode("latin-1")
    if not (token and token.isascii() and token.isprintable()):
        raise NotSent(f"{file}: expected a token in one line of ASCII")
    return token


async def _in_thread(send: Callable[[], T]) -> T:
    """Use a thread of its own, so that a server that hangs delays neither other recipients nor shutdown."""
    return await BlockingCall("notify", send).result()
