"""Sends what the other ends of an uplink do not know yet: the newest of each shadow, never a queue."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from gateway.core.errors import LinkError
from gateway.core.tasks import Launch
from gateway.features.shadows.messages import encode_news
from gateway.features.shadows.other_side import OtherSide

_log = logging.getLogger("gateway.sync")

AT_ONCE_MAX: Final = 16  # messages of one uplink that are not acknowledged
Publish: TypeAlias = Callable[[str, bytes, bytes], Awaitable[str | None]]
"""(uplink, topic, payload) → why the broker refuses it for good; raises `LinkError` while there is none."""


class ShadowSender:
    """Of one uplink. A slow line gets fewer messages, each with more in it."""

    def __init__(self, uplink: str, *, publish: Publish, launch: Launch) -> None:
        self.uplink: Final = uplink
        self.refusal = ""  # why the broker refuses its last message
        self.messages = 0
        self.bytes = 0
        self._publish: Final = publish
        self._launch: Final = launch
        self._due: dict[str, OtherSide] = {}  # by topic
        self._is_running = False
        self._connection = 0

    @property
    def pending(self) -> int:
        """The number of topics that wait to be sent over the current connection."""
        return len(self._due) + self._is_running if self._connection else 0

    def watch(self, connection: int) -> bool:
        """`connection`: its number, 0 while there is none. Whether it is a new one."""
        is_new = connection != self._connection and connection > 0
        self._connection = connection
        return is_new

    def send(self, topic: str, side: OtherSide) -> None:
        """Tell the other end of a topic what it does not know, as soon as that is possible."""
        self._due[topic] = side
        if self._connection and not self._is_running:
            self._is_running = True
            self._launch(f"shadows of {self.uplink}", self._run())

    async def _run(self) -> None:
        try:
            while self._due and self._connection:
                some = list(self._due.items())[:AT_ONCE_MAX]
                for topic, _ in some:
                    del self._due[topic]
                await asyncio.gather(*[self._tell(topic, side) for topic, side in some])
        finally:
            self._is_running = False

    async def _tell(self, topic: str, side: OtherSide) -> None:
        news = side.next_news()
        if news is None:
            return
        payload = encode_news(news)
        try:
            refusal = await self._publish(self.uplink, topic.encode(), payload)
        except LinkError:
            self._connection = 0  # the next one begins with a greeting
            self._due.setdefault(topic, side)
            return
        self.messages += 1
        self.bytes += len(payload)
        if refusal is None:
            side.sent(news)
            self._due.setdefault(topic, side)  # until there is nothing more
        elif refusal != self.refusal:
            _log.error(
                "the broker refuses a shadow",
                extra={"uplink": self.uplink, "topic": topic, "reason": refusal},
            )
        self.refusal = refusal or ""
