"""Sends shadow updates to the peers of an uplink. Changes are not queued: only the latest state is sent."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from gateway.core.errors import LinkError
from gateway.core.tasks import Launch
from gateway.features.shadows.messages import encode_update
from gateway.features.shadows.other_side import PeerSync

_log = logging.getLogger("gateway.sync")

IN_FLIGHT_MAX: Final = 16  # maximum number of unacknowledged messages per uplink
Publish: TypeAlias = Callable[[str, bytes, bytes], Awaitable[str | None]]
"""Publishes (uplink, topic, payload). Returns the reason if the broker rejects the message permanently.

Raises `LinkError` while the uplink is disconnected.
"""


class ShadowSender:
    """Sends the shadow updates of one uplink. A slow line gets fewer but larger messages."""

    def __init__(self, uplink: str, *, publish: Publish, launch: Launch) -> None:
        self.uplink: Final = uplink
        self.rejection = ""  # why the broker rejected the last message
        self.messages = 0
        self.bytes = 0
        self._publish: Final = publish
        self._launch: Final = launch
        self._due: dict[str, PeerSync] = {}  # peers with unsent changes, by topic
        self._is_running = False
        self._connection = 0

    @property
    def pending(self) -> int:
        """The number of topics that wait to be sent over the current connection."""
        return len(self._due) + self._is_running if self._connection else 0

    def update_connection(self, connection: int) -> bool:
        """Record the current connection number (0 if disconnected), and return whether the
        connection is new.
        """
        is_new = connection != self._connection and connection > 0
        self._connection = connection
        return is_new

    def send(self, topic: str, side: PeerSync) -> None:
        """Send the peer on `topic` the changes that it lacks, as soon as possible."""
        self._due[topic] = side
        if self._connection and not self._is_running:
            self._is_running = True
            self._launch(f"shadows of {self.uplink}", self._run())

    async def _run(self) -> None:
        try:
            while self._due and self._connection:
                batch = list(self._due.items())[:IN_FLIGHT_MAX]
                for topic, _ in batch:
                    del self._due[topic]
                await asyncio.gather(*[self._send_update(topic, side) for topic, side in batch])
        finally:
            self._is_running = False

    async def _send_update(self, topic: str, side: PeerSync) -> None:
        update = side.next_update()
        if update is None:
            return
        payload = encode_update(update)
        try:
            rejection = await self._publish(self.uplink, topic.encode(), payload)
        except LinkError:
            self._connection = 0  # the next connection starts with a handshake
            self._due.setdefault(topic, side)
            return
        self.messages += 1
        self.bytes += len(payload)
        if rejection is None:
            side.sent(update)
            self._due.setdefault(topic, side)  # repeat until there is nothing left to send
        elif rejection != self.rejection:
            _log.error(
                "broker rejected a shadow message",
                extra={"uplink": self.uplink, "topic": topic, "reason": rejection},
            )
        self.rejection = rejection or ""
