"""Lets a reload wait for the moving switches and the recipes whose link or server it will restart."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Final

from gateway.pipeline.commands.slow_commands import MovingSwitch

_log = logging.getLogger("gateway.links")

TRAVEL_S: Final = 30.0  # how long one reload waits in total; a relay's default `command_timeout`
_POLL_S: Final = 0.1
_RESPOND_S: Final = 0.5  # for the audit record of the end, and the server's termination after it


class SwitchWait:
    """The wait of one reload. It rejects no command, so a breaker can still be opened meanwhile."""

    def __init__(
        self,
        moving: Collection[MovingSwitch],
        *,
        recipe_devices: Callable[[], set[str]],
        closes_link: Callable[[str], bool],
        stops_server: bool,
    ) -> None:
        """`moving` is a live view. `closes_link(device)` returns whether the reload closes its link.

        `recipe_devices()` returns the devices of the recipes in progress.
        """
        self._moving: Final = moving
        self._recipe_devices: Final = recipe_devices
        self._closes_link: Final = closes_link
        self._stops_server: Final = stops_server
        self._deadline_s: Final = asyncio.get_running_loop().time() + TRAVEL_S

    def _tags(self) -> list[str]:
        return sorted(
            switch.tag
            for switch in self._moving
            if (switch.is_of_centre and self._stops_server) or self._closes_link(switch.device)
        )

    def _devices(self) -> list[str]:
        return sorted(filter(self._closes_link, self._recipe_devices()))

    async def wait(self) -> None:
        """Wait until nothing is affected, or `TRAVEL_S` have passed since this object was created."""
        if asyncio.get_running_loop().time() < self._deadline_s:
            await self._wait_for_switches()
            await self._wait_for_recipes()

    async def _wait_for_switches(self) -> None:
        if not (tags := self._tags()):
            return
        _log.info("reload waits for moving switches", extra={"tags": ", ".join(tags)})
        try:
            async with asyncio.timeout_at(self._deadline_s):
                while tags:
                    await asyncio.sleep(_POLL_S)
                    if not self._tags():
                        await asyncio.sleep(_RESPOND_S)
                    tags = self._tags()
        except TimeoutError:
            facts = {"tags": ", ".join(tags), "waited_s": TRAVEL_S}
            _log.warning("reload no longer waits for moving switches", extra=facts)

    async def _wait_for_recipes(self) -> None:
        """Wait without a warning at the end, because a recipe that is stopped raises an alarm."""
        if devices := self._devices():
            _log.info("reload waits for recipes", extra={"devices": ", ".join(devices)})
        while self._devices() and asyncio.get_running_loop().time() < self._deadline_s:  # noqa: ASYNC110 - rare
            await asyncio.sleep(_POLL_S)
