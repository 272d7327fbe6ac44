"""The sticks that are plugged in: found, imported where that is allowed, and given the gateway's report."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from gateway.aio.blocking_call import BlockingCall
from gateway.fleet.agent.jobs import Gateway, Job, WriteReport, run_job
from gateway.fleet.agent.views import StickView
from gateway.fleet.errors import FleetError
from gateway.fleet.report import Report, has_news
from gateway.fleet.stick.folder import children, find_sticks

_log = logging.getLogger("gateway.fleet")

LOOK_S: Final = 2.0


class Sticks:
    """A stick that was imported gets each new report for as long as it is there."""

    def __init__(
        self, gateway: Gateway, take: Callable[[str], Awaitable[None]], report: Callable[[], Report]
    ) -> None:
        """`take(folder)` imports, and raises `FleetError`. `report()`: the gateway's, as of now."""
        self._gateway: Final = gateway
        self._take: Final = take
        self._report: Final = report
        self._finding: Final = BlockingCall("sticks", self._find)
        self._mounts: list[tuple[str, int, int]] = []
        self._plugged: list[str] = []
        self._views: Final[dict[str, StickView]] = {}  # by folder
        self._written: Final[dict[str, Report | None]] = {}  # the folders that get reports, with the last
        self._writing: Final = asyncio.Lock()

    @property
    def views(self) -> tuple[StickView, ...]:
        """Of those that are plugged in."""
        return tuple(self._views.values())

    async def run(self) -> None:
        """Until cancelled."""
        rule = self._gateway.settings.stick
        while rule != "never":
            plugged = await self._finding.result()
            for folder in self._views.keys() - plugged:
                del self._views[folder]
                self._written.pop(folder, None)
            for folder in [one for one in plugged if one not in self._views]:
                self._views[folder] = StickView(folder=folder)
                _log.info("a stick with updates is plugged in", extra={"folder": folder})
                if rule == "automatic":
                    with contextlib.suppress(FleetError):  # it is in the log and in the view
                        await self.import_folder(folder)
            await self._write_reports()
            await asyncio.sleep(LOOK_S)

    async def import_folder(self, folder: str) -> None:
        """Any folder, also one that is on no stick. Raises `FleetError`."""
        if self._gateway.settings.stick == "never":
            raise FleetError("this gateway takes no sticks: its configuration says `fleet: {stick: never}`")
        trouble = ""
        try:
            await self._take(folder)
        except FleetError as error:
            trouble = str(error)
            _log.warning("a stick is refused", extra={"folder": folder, "reason": trouble})
        named = [one for one in self._views if Path(one).is_relative_to(folder)]
        for one in named:
            self._views[one] = StickView(folder=one, is_imported=not trouble, trouble=trouble)
        # Also after a refusal: the next stick is made from the report.
        self._written.update(dict.fromkeys(named or [folder]))
        await self._write_reports()
        if not named:
            self._written.pop(folder, None)
        if trouble:
            raise FleetError(trouble)

    async def _write_reports(self) -> None:
        async with self._writing:
            for folder, last in list(self._written.items()):
                report = self._report()
                if not has_news(last, report):
                    continue
                self._written[folder] = report
                state = await run_job(Job(self._gateway, WriteReport(folder, report)))
                if state.trouble:
                    _log.warning("a stick gets no report", extra={"reason": state.trouble})
                    self._written.pop(folder, None)

    def _find(self) -> list[str]:
        """Searches the sticks only where one has come or gone. Blocks."""
        mounts = []
        for one in children(self._gateway.locations.sticks):
            with contextlib.suppress(OSError):  # it is being pulled out
                mounts.append((one.name, one.stat().st_dev, one.stat().st_mtime_ns))
        if mounts != self._mounts:
            self._mounts = mounts
            self._plugged = [str(folder) for folder in find_sticks(self._gateway.locations)]
        return self._plugged
