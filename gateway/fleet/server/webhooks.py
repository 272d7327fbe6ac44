"""Sends update and roll-out notifications to webhooks, signed like alarm webhooks.

A slow receiver does not delay the others.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import secrets
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from gateway.aio.environment import current_environment
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.config.keys.proxy import HttpProxy
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_file import StateFile, as_json
from gateway.features.alarms.notifications.mail import DeliveryError
from gateway.features.alarms.notifications.webhook import post_with_key
from gateway.fleet.server.views import RolloutEvent
from gateway.fleet.settings import WebhookSettings
from gateway.pipeline.translate.payload import rfc3339

_log = logging.getLogger("gateway.fleet")

QUEUED_MAX: Final = 100  # above this, the oldest queued message is dropped
RETRY_FIRST_S: Final = 2.0
RETRY_LIMIT_S: Final = 300.0


class Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The body of a webhook request. `event` is news, stopped, finished or returned."""

    event: str
    server: str  # name of the gateway that runs the fleet server
    time: str  # RFC 3339
    publication: int
    rollout: int = 0
    title: str = ""
    reason: str = ""


class Webhook:
    """One webhook receiver. `run` delivers its messages in order, and keeps those that wait on disk."""

    def __init__(self, settings: WebhookSettings, clock: Clock, directory: Path) -> None:
        self._settings: Final = settings
        self._clock: Final = clock
        self._queue: Final[dict[str, Message]] = {}  # by message id, which stays the same across retries
        self._has_work: Final = asyncio.Event()
        self.name: Final = f"webhook {secrets.token_hex(4)}"  # task name; the URL may contain a secret
        self.last_error = ""
        name = hashlib.sha256(settings.url.encode()).hexdigest()[:16]
        self.file: Final = StateFile(
            AtomicFile(current_environment().filesystem, directory / name),
            as_json(dict[str, Message]),
            consequence="a restart loses or repeats the webhook's waiting messages",
            empty={},
        )
        self._is_changed: Final = asyncio.Event()

    async def load(self) -> None:
        """Queue the messages that an earlier run has left for this URL. Call it before `send`."""
        try:
            saved = await asyncio.to_thread(self.file.load)
            self._queue.update(saved or {})
        except StorageError as error:
            _log.error("the waiting webhook messages are lost", extra={"reason": str(error)})

    def _stage(self) -> None:
        """Leave out `news`, which every start sends again."""
        self.file.stage({key: message for key, message in self._queue.items() if message.event != "news"})
        self._is_changed.set()

    def send(self, server: str, publication: int, event: RolloutEvent | None = None) -> None:
        """Queue a message.

        Without `event` it is a `news` message, which replaces any that is still queued.
        """
        time = rfc3339(self._clock.wall_ns()) or ""
        message = Message(event="news", server=server, time=time, publication=publication)
        if event is not None:
            message = replace(
                message, event=event.event, rollout=event.rollout, title=event.title, reason=event.reason
            )
        else:
            for message_id in [
                message_id for message_id, queued in self._queue.items() if queued.event == "news"
            ]:
                del self._queue[message_id]
        self._queue[f"msg_{secrets.token_hex(12)}"] = message
        if len(self._queue) > QUEUED_MAX:
            dropped = self._queue.pop(next(iter(self._queue)))
            details = {"host": urlsplit(self._settings.url).hostname, "event": dropped.event}
            _log.error("webhook message dropped: the queue is full", extra=details)
        self._stage()
        self._has_work.set()

    async def run(self) -> None:
        """Deliver messages until cancelled, retrying each one until it is accepted."""
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._keep_saved())
                await self._deliver()
        finally:
            await asyncio.to_thread(self.file.flush)

    async def _keep_saved(self) -> None:
        while True:
            await self._is_changed.wait()
            self._is_changed.clear()
            if not await asyncio.to_thread(self.file.flush):
                self._is_changed.set()
                await asyncio.sleep(RETRY_FIRST_S)

    async def _deliver(self) -> None:
        backoff = Backoff(first_s=RETRY_FIRST_S, limit_s=RETRY_LIMIT_S)
        while True:
            if not self._queue:
                self._has_work.clear()
                await self._has_work.wait()
            message_id, message = next(iter(self._queue.items()))
            try:
                await self._post(message_id, message)
            except DeliveryError as error:
                if not self.last_error:
                    _log.warning("webhook delivery failed", extra={"reason": str(error)})
                self.last_error = f"webhook delivery failed: {error}"
                await asyncio.sleep(backoff.wait_s())
            else:
                self._queue.pop(message_id, None)
                self._stage()
                self.last_error = ""
                backoff.reset()

    async def _post(self, message_id: str, message: Message) -> None:
        url, key, body = self._settings.url, self._settings.key, msgspec.json.encode(message)
        now_s = self._clock.wall_ns() // 1_000_000_000
        post = partial(post_with_key, url, key, message_id, body, now_s=now_s)
        if (proxy := self._settings.proxy) is not None:
            model = HttpProxy.model_validate(
                {"address": str(proxy.address), "username": proxy.username or None}
            )
            post = partial(post, proxy=model, proxy_password=proxy.password)
        await BlockingCall("fleet webhook", post).result()
