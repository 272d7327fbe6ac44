"""Values are wanted while somebody looks, and some minutes longer: else they cost the gateway nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.aio.waiting import wait_at_most
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.tag_image import TagImage

REST_S: Final = 300.0  # after the last page was closed: the small lines of lists go on that long
FIRST_S: Final = 5.0  # for the first values to come


def _now_s() -> float:
    """Running time."""
    return asyncio.get_running_loop().time()


class ChangeSubscription:
    """Has the gateway begin and end to tell what changes."""

    def __init__(self, gateway: GatewayLink, image: TagImage, *, tabs: Callable[[], int]) -> None:
        """`tabs()`: how many pages show live values now."""
        self._gateway: Final = gateway
        self._image: Final = image
        self._tabs: Final = tabs
        self._looked_s = 0.0
        self._came = asyncio.Event()

    async def look(self) -> None:
        """Somebody wants to see values. Returns when there are newest ones, or none to be had."""
        self._looked_s = _now_s()
        self._gateway.follow(is_wanted=True)
        if not self._image.is_live and self._gateway.is_up:
            self._came.clear()
            await wait_at_most(FIRST_S, self._came)

    def came(self) -> None:
        """Values did. Ends it where nobody has looked for a while."""
        self._came.set()
        if self._tabs():
            self._looked_s = _now_s()
        elif _now_s() - self._looked_s > REST_S:
            self._gateway.follow(is_wanted=False)
            self._image.is_live = False
