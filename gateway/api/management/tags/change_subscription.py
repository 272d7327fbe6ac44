"""Subscribes to live values while a user is viewing them and for a few minutes longer.

Otherwise they cost the gateway nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.aio.tasks.waiting import wait_at_most
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.tags.tag_image import TagImage

# time after the last page is closed; the sparklines in lists keep updating for this long
IDLE_TIMEOUT_S: Final = 300.0
FIRST_VALUES_TIMEOUT_S: Final = 5.0  # timeout for the first values


def _now_s() -> float:
    """Return the event loop's monotonic time in seconds."""
    return asyncio.get_running_loop().time()


class ChangeSubscription:
    """Starts and stops the gateway's stream of value changes on demand."""

    def __init__(self, gateway: GatewayLink, image: TagImage, *, tabs: Callable[[], int]) -> None:
        """`tabs()` returns the number of pages that currently show live values."""
        self._gateway: Final = gateway
        self._image: Final = image
        self._tabs: Final = tabs
        self._last_viewed_s = 0.0
        self._values_arrived = asyncio.Event()

    async def ensure_live(self) -> None:
        """Subscribe because a client wants values.

        Return when live values have arrived, or are unavailable.
        """
        self._last_viewed_s = _now_s()
        self._gateway.follow(is_wanted=True)
        if not self._image.is_live and self._gateway.is_up:
            self._values_arrived.clear()
            await wait_at_most(FIRST_VALUES_TIMEOUT_S, self._values_arrived)

    def on_values(self) -> None:
        """Record that values have arrived, and unsubscribe if no client has viewed them for a while."""
        self._values_arrived.set()
        if self._tabs():
            self._last_viewed_s = _now_s()
        elif _now_s() - self._last_viewed_s > IDLE_TIMEOUT_S:
            self._gateway.follow(is_wanted=False)
            self._image.is_live = False
