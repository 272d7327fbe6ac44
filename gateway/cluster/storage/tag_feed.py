"""The gateway's tags and their latest values, which it sends once a second while an
application needs them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.management.attention import ChangeSubscription
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.tag_image import TagImage
from gateway.api.management.wire import Catalogue, Changes, Tags
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE

WORD_S: Final = 2.0  # maximum interval between messages to a subscriber


class TagFeed:
    """A live image of the gateway's tags. Owns the connection to the gateway."""

    def __init__(self, socket: Path) -> None:
        """Initialise the feed. `socket` is the gateway's management socket."""
        self.image: Final = TagImage()
        self.link: Final = GatewayLink(
            socket, tags=self._use, changed=self._take, alarms=lambda _: None, lost=self._lose
        )
        self._subscribers = 0
        self._attention: Final = ChangeSubscription(self.link, self.image, tabs=lambda: self._subscribers)
        self._news: asyncio.Future[None] | None = None

    def _use(self, tags: Tags) -> None:
        self.image.use(msgspec.json.decode(tags.body, type=Catalogue))
        self._tell()

    def _take(self, changes: Changes) -> None:
        self.image.take(changes)
        self._attention.came()
        self._tell()

    def _lose(self) -> None:
        self.image.is_live = False
        self._tell()

    def _tell(self) -> None:
        updated, self._news = self._news, None
        if updated is not None and not updated.done():
            updated.set_result(None)

    async def newest(self) -> TagImage:
        """Return the tag image with values from the last second.

        Raise `Failure` if the gateway is not sending any.
        """
        await self._attention.look()
        if not self.image.is_live:
            raise Failure(REASON_UNAVAILABLE, f"the gateway is not sending values: {self.link.reason}")
        return self.image

    @contextlib.contextmanager
    def subscribed(self) -> Iterator[None]:
        """Keep the gateway sending values for the duration of the context."""
        self._subscribers += 1
        try:
            yield
        finally:
            self._subscribers -= 1

    async def wait(self) -> None:
        """Wait for the next update, or until a heartbeat is due."""
        if self._news is None:
            self._news = asyncio.get_running_loop().create_future()
        await asyncio.wait([self._news], timeout=WORD_S)
