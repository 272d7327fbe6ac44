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

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.tags.change_subscription import ChangeSubscription
from gateway.api.management.tags.tag_image import TagImage
from gateway.api.management.wire import Catalogue, Changes, Tags
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE

HEARTBEAT_S: Final = 2.0  # maximum interval between messages to a subscriber


class TagFeed:
    """A live image of the gateway's tags. Owns the connection to the gateway."""

    def __init__(self, socket: Path) -> None:
        """Initialise the feed. `socket` is the gateway's management socket."""
        self.image: Final = TagImage()
        self.link: Final = GatewayLink(
            socket,
            tags=self._on_tags,
            changed=self._on_changes,
            alarms=lambda _: None,
            lost=self._on_disconnect,
        )
        self._subscribers = 0
        self._subscription: Final = ChangeSubscription(self.link, self.image, tabs=lambda: self._subscribers)
        self._updated: asyncio.Future[None] | None = None

    def _on_tags(self, tags: Tags) -> None:
        self.image.set_catalogue(msgspec.json.decode(tags.body, type=Catalogue))
        self._notify()

    def _on_changes(self, changes: Changes) -> None:
        self.image.apply(changes)
        self._subscription.on_values()
        self._notify()

    def _on_disconnect(self) -> None:
        self.image.is_live = False
        self._notify()

    def _notify(self) -> None:
        updated, self._updated = self._updated, None
        if updated is not None and not updated.done():
            updated.set_result(None)

    async def newest(self) -> TagImage:
        """Return the tag image with values from the last second.

        Raise `Failure` if the gateway is not sending any.
        """
        await self._subscription.ensure_live()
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
        if self._updated is None:
            self._updated = asyncio.get_running_loop().create_future()
        await asyncio.wait([self._updated], timeout=HEARTBEAT_S)
