"""Detects copies that are stuck or stale, with or without an `rpo`, and warns at both sites."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import ClassVar, Final, Protocol

import msgspec

from gateway.cluster.replication.cost import WAIT_S_MAX
from gateway.cluster.settings.sites import SitesSection
from gateway.cluster.storage.sites.ports import AgentResponse, Backlog, Handler, SiteLines, SiteRequest
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

POLL_S: Final = 5.0
STUCK_S: Final = 150.0  # time without progress; longer than the timeout for one chunk
STUCK_SMALL_S: Final = 45.0  # the same for a backlog of at most `SMALL_BYTES`
SMALL_BYTES: Final = 64 << 10
STALE_S: Final = 900.0  # age of the oldest missing change, unless the rule has a longer `rpo`
WARNING_S: Final = 60.0  # lifetime of a warning from another site that is not repeated


class Delivery(Protocol):
    """The delivery state that the lag watch needs from the policies."""

    @property
    def delivered_bytes(self) -> Mapping[tuple[str, str], int]:
        """Bytes delivered so far, by site and rule."""
        ...

    def is_paused(self, backlog: Backlog) -> bool:
        """Return whether a policy holds these changes back on purpose."""
        ...


class CopiesBehindAck(msgspec.Struct, frozen=True, array_like=True):
    """The acknowledgement of `CopiesBehind`."""


class CopiesBehind(SiteRequest, frozen=True, array_like=True):
    """The receiver's copies that are stuck or stale, by rule. It replaces the previous list."""

    answer: ClassVar = CopiesBehindAck
    states: dict[str, str]


class LagWatch:
    """A `Part` that detects lagging copies.

    Only the sender knows a backlog, so it notifies the lagging site.
    """

    def __init__(
        self,
        lines: SiteLines,
        section: SitesSection,
        *,
        backlogs: Callable[[], Iterable[Backlog]],
        delivery: Delivery,
    ) -> None:
        self._lines: Final = lines
        self._rpo_s: Final = {rule.match: rule.rpo_ns / 1e9 for rule in reversed(section.rules)}
        self._backlogs: Final = backlogs
        self._delivery: Final = delivery
        # bytes delivered, and when that count last changed
        self._progress: dict[tuple[str, str], tuple[int, float]] = {}
        self._due_since_s: dict[tuple[str, str], float] = {}
        self._states: dict[tuple[str, str], str] = {}  # "stuck" or "stale", by site and rule
        self._reported: Final[dict[str, tuple[float, dict[str, str]]]] = {}  # by the site that sent them

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """The handlers for requests from other sites."""
        return {CopiesBehind: self._receive}

    @property
    def operator_handlers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentResponse]]]:
        """The handlers for operator requests; this part has none."""
        return {}

    def warnings(self) -> Collection[str]:
        """Return the current warnings. The texts contain no numbers, so that each remains one alarm."""
        warnings = [
            _warning(match, site, self._lines.local_site, state)
            for (site, match), state in self._states.items()
        ]
        for site, (until_s, states) in self._reported.items():
            if asyncio.get_running_loop().time() < until_s:
                warnings += [
                    _warning(match, self._lines.local_site, site, state) for match, state in states.items()
                ]
        return warnings

    def status(self, site: str, match: str) -> str:
        """Return whether changes of a rule for a site are "paused", "overdue" or "due"."""
        empty = Backlog(site=site, match=match, keys=0, size=0, oldest_s=0.0)
        backlog = next((lag for lag in self._backlogs() if (lag.site, lag.match) == (site, match)), empty)
        if self._delivery.is_paused(backlog):
            return "paused"
        return "overdue" if self._states.get((site, match)) == "stuck" else "due"

    async def run(self) -> None:
        """Poll the backlogs and report lagging copies to their sites, until cancelled."""
        while True:
            await asyncio.sleep(POLL_S)
            previous = self._states
            self._poll()
            await asyncio.gather(*map(self._report, sorted({site for site, _ in (*previous, *self._states)})))

    def _poll(self) -> None:
        now_s = asyncio.get_running_loop().time()
        progress, due_since_s, states = {}, {}, {}
        for backlog in self._backlogs():
            name = backlog.site, backlog.match
            rpo_s = self._rpo_s.get(backlog.match, 0.0)
            if self._delivery.is_paused(backlog):
                if backlog.oldest_s > max(rpo_s, WAIT_S_MAX):
                    states[name] = "stale"
                continue
            # The time during which a copy was paused does not count once it is resumed.
            due_since_s[name] = self._due_since_s.get(name, now_s)
            if min(backlog.oldest_s, now_s - due_since_s[name]) > max(rpo_s, STALE_S):
                states[name] = "stale"
            if self._lines.is_reachable(backlog.site):
                delivered = self._delivery.delivered_bytes.get(name, 0)
                before, since_s = self._progress.get(name, (delivered, now_s))
                since_s = since_s if delivered == before else now_s
                progress[name] = delivered, since_s
                timeout_s = STUCK_SMALL_S if backlog.size <= SMALL_BYTES else STUCK_S
                if min(backlog.oldest_s, now_s - since_s) > timeout_s:
                    states[name] = "stuck"
        self._progress, self._due_since_s, self._states = progress, due_since_s, states

    async def _report(self, site: str) -> None:
        states = {match: state for (target, match), state in self._states.items() if target == site}
        if self._lines.is_reachable(site):
            try:
                await self._lines.request(site, CopiesBehind(states), within_s=POLL_S)
            # the site may run an older version; the warning is still shown here
            except GatewayError as error:
                _log.debug("a site was not notified of its lag", extra={"site": site, "reason": str(error)})

    async def _receive(self, site: str, request: CopiesBehind) -> CopiesBehindAck:
        states = {match: state for match, state in request.states.items() if match in self._rpo_s}
        self._reported[site] = asyncio.get_running_loop().time() + WARNING_S, states
        return CopiesBehindAck()


def _warning(match: str, site: str, sender: str, state: str) -> str:
    if state == "stuck":
        problem = f"is stuck: changes from {sender} are not arriving, although the line is up"
    else:
        problem = f"is stale: changes from {sender} have been missing for too long"
    return f"the copy of {match} at {site} {problem}; see `gateway cluster sites` at {sender}"
