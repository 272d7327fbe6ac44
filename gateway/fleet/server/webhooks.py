"""Tells other programs of news and of roll-outs, signed as alarms are. A slow receiver delays no other."""

from __future__ import annotations

import asyncio
import logging
import secrets
from typing import Final
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from gateway.aio.backoff import Backoff
from gateway.aio.blocking_call import BlockingCall
from gateway.core.clock import Clock
from gateway.features.alarms.notifications.mail import NotSent
from gateway.features.alarms.notifications.webhook import post_with_key
from gateway.fleet.server.views import RolloutEvent
from gateway.fleet.settings import WebhookSettings
from gateway.pipeline.translate.payload import rfc3339

_log = logging.getLogger("gateway.fleet")

WAITING_MAX: Final = 100  # above it the oldest message is dropped
RETRY_FIRST_S: Final = 2.0
RETRY_LIMIT_S: Final = 300.0


class Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The body. `event`: news, stopped, finished or returned."""

    event: str
    server: str  # the gateway that keeps the fleet
    time: str  # RFC 3339
    publication: int
    rollout: int = 0
    title: str = ""
    reason: str = ""


class Webhook:
    """One receiver. Messages wait in memory while `run` delivers them, in order."""

    def __init__(self, settings: WebhookSettings, clock: Clock) -> None:
        self._settings: Final = settings
        self._clock: Final = clock
        self._waiting: Final[dict[str, Message]] = {}  # by the id that each try has
        self._has_work: Final = asyncio.Event()
        self.name: Final = f"webhook {secrets.token_hex(4)}"  # of its task; its address may hold a secret
        self.trouble = ""

    def send(self, server: str, publication: int, event: RolloutEvent | None = None) -> None:
        """Without an event it is news, which replaces the news that still waits."""
        time = rfc3339(self._clock.wall_ns()) or ""
        message = Message(event="news", server=server, time=time, publication=publication)
        if event is not None:
            message = replace(
                message, event=event.event, rollout=event.rollout, title=event.title, reason=event.reason
            )
        else:
            for identity in [identity for identity, one in self._waiting.items() if one.event == "news"]:
                del self._waiting[identity]
        self._waiting[f"msg_{secrets.token_hex(12)}"] = message
        if len(self._waiting) > WAITING_MAX:
            dropped = self._waiting.pop(next(iter(self._waiting)))
            facts = {"host": urlsplit(self._settings.url).hostname, "event": dropped.event}
            _log.error("a webhook misses a message: too many wait for it", extra=facts)
        self._has_work.set()

    async def run(self) -> None:
        """Until cancelled. A message is tried again until it is taken."""
        backoff = Backoff(first_s=RETRY_FIRST_S, limit_s=RETRY_LIMIT_S)
        while True:
            if not self._waiting:
                self._has_work.clear()
                await self._has_work.wait()
            identity, message = next(iter(self._waiting.items()))
            try:
                await self._post(identity, message)
            except NotSent as error:
                if not self.trouble:
                    _log.warning("a webhook takes no messages", extra={"reason": str(error)})
                self.trouble = f"a webhook takes no messages: {error}"
                await asyncio.sleep(backoff.wait_s())
            else:
                self._waiting.pop(identity, None)
                self.trouble = ""
                backoff.reset()

    async def _post(self, identity: str, message: Message) -> None:
        url, key, body = self._settings.url, self._settings.key, msgspec.json.encode(message)
        now_s = self._clock.wall_ns() // 1_000_000_000
        await BlockingCall(
            "fleet webhook", lambda: post_with_key(url, key, identity, body, now_s=now_s)
        ).result()
