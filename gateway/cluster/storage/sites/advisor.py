"""Request hourly advice from the analyst for the rules that use it.

Replication never waits for a response.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import Final, TypeAlias

from gateway.cluster.replication.advice import Advice, advice_error, choose_send, expects_reads
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.ports import Backlog
from gateway.core.errors import GatewayError
from gateway.features.forecasts.api import SeriesRequest

_log = logging.getLogger("gateway.sites")

HOUR_S: Final = 3600.0
HOURS_MAX: Final = 14 * 24  # hours of history kept per metric
REQUEST_TIMEOUT_S: Final = 60.0  # timeout of one request to the analyst
ADVICE_LIFETIME_S: Final = HOUR_S + 10 * REQUEST_TIMEOUT_S  # how long a piece of advice stays valid

Analyst: TypeAlias = Callable[[SeriesRequest], Awaitable[Advice]]
"""A function that requests advice on a time series. Raises `GatewayError` if no analyst can give any."""


class HourlyMetric:
    """A metric with one value per hour, and the analyst's current advice on it."""

    def __init__(self, name: str, unit: str, choices: Iterable[str] = ()) -> None:
        self.name: Final = name
        self.unit: Final = unit
        self.choices: Final = tuple(choices)
        self.history: Final[list[float]] = []
        self.current = 0.0  # value for the current hour
        self.problem = ""  # why the last advice was rejected; empty if it was valid
        self._advice: Advice | None = None
        self._until_s = 0.0

    @property
    def advice(self) -> Advice | None:
        """The current advice, or None if there is none or it has expired."""
        return self._advice if asyncio.get_running_loop().time() < self._until_s else None

    def set_advice(self, advice: Advice | None) -> None:
        """Validate and store the analyst's advice for this hour."""
        problem = "" if advice is None else advice_error(advice, self.history, self.choices)
        if problem and not self.problem:
            _log.warning("ignoring the analyst's advice", extra={"figure": self.name, "reason": problem})
        self.problem, self._advice = problem, None if problem else advice
        self._until_s = asyncio.get_running_loop().time() + ADVICE_LIFETIME_S


class Advisor:
    """Collects hourly metrics and gets advice on them.

    Start `run`, record measurements, and call `end_hour` hourly.
    """

    def __init__(self, rules: Sequence[SiteRule], own_site: str, analyst: Analyst | None) -> None:
        self._analyst: Final = analyst
        shared = [rule for rule in reversed(rules) if own_site in rule.at]
        self._rpo_s: Final = {rule.match: rule.rpo_ns / 1e9 for rule in shared}
        self._lags: Final = {
            rule.match: HourlyMetric(
                f"sites/lag/{rule.match}", "s", dict.fromkeys([rule.send, *rule.send_by_analyst])
            )
            for rule in shared
            if rule.send_by_analyst
        }
        self._reads: Final = {
            (site, rule.match): HourlyMetric(f"sites/read/{site}/{rule.match}", "")
            for rule in shared
            for site in rule.at
            if "analyst" in rule.policies and site != own_site
        }
        self._metrics: Final = [*self._lags.values(), *self._reads.values()]
        self._is_due: Final = asyncio.Event()

    # Measurements

    def record_lags(self, backlogs: Callable[[], Iterable[Backlog]]) -> None:
        """Record how far the other sites are currently lagging."""
        for backlog in backlogs() if self._lags else ():
            if figure := self._lags.get(backlog.match):
                figure.current = max(figure.current, backlog.oldest_s)

    def record_read(self, site: str, match: str) -> None:
        """Record that programs at another site have read keys of a rule."""
        if figure := self._reads.get((site, match)):
            figure.current = 1.0

    def end_hour(self) -> None:
        """Close the current hour and trigger a request for advice on the next."""
        for figure in self._metrics:
            figure.history.append(figure.current)
            del figure.history[:-HOURS_MAX]
            figure.current = 0.0
        self._is_due.set()

    async def run(self) -> None:
        """Request advice after each hour, until cancelled."""
        while self._analyst is not None and self._metrics:
            await self._is_due.wait()
            self._is_due.clear()
            for figure in self._metrics:
                figure.set_advice(await self._request_advice(self._analyst, figure))

    async def _request_advice(self, analyst: Analyst, figure: HourlyMetric) -> Advice | None:
        request = SeriesRequest(
            name=figure.name,
            unit=figure.unit,
            every_s=HOUR_S,
            values=list(figure.history),
            choices=list(figure.choices),
            within_s=REQUEST_TIMEOUT_S,
        )
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                return await analyst(request)
        except (TimeoutError, GatewayError) as error:
            reason = str(error) or f"no response within {REQUEST_TIMEOUT_S:g} s"
            _log.debug(
                "no advice received: using the configured setting",
                extra={"figure": figure.name, "reason": reason},
            )
            return None

    # Advice

    def send_mode(self, match: str) -> str:
        """Return the advised send mode for a rule: `wait`, `later` or `never`, or empty if its own `send`
        applies.
        """
        figure = self._lags.get(match)
        if figure is None or (advice := figure.advice) is None:
            return ""
        return choose_send(advice, figure.choices, rpo_s=self._rpo_s[match])

    def expects_reads(self, site: str, match: str) -> bool | None:
        """Return whether a site is expected to read the keys of a rule in this hour, or None if there is no
        advice.
        """
        figure = self._reads.get((site, match))
        return None if figure is None or (advice := figure.advice) is None else expects_reads(advice)

    def warnings(self) -> Collection[str]:
        """Return a warning for each metric whose advice is being ignored."""
        return [
            f"advice on {figure.name} is ignored: {figure.problem}"
            for figure in self._metrics
            if figure.problem
        ]
