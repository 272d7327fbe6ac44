"""Asks the analyst each hour for the rules that want its advice. Nothing waits for an answer."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import Final, TypeAlias

from gateway.cluster.replication.advice import Advice, choose_send, expects_reads, problem_of
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.ports import Backlog
from gateway.core.errors import GatewayError
from gateway.features.forecasts.api import SeriesQuestion

_log = logging.getLogger("gateway.sites")

HOUR_S: Final = 3600.0
HOURS_MAX: Final = 14 * 24  # of each figure
ANSWER_S: Final = 60.0  # for one answer
LASTS_S: Final = HOUR_S + 10 * ANSWER_S  # for which it counts

Analyst: TypeAlias = Callable[[SeriesQuestion], Awaitable[Advice]]
"""Raises `GatewayError` where nobody can say."""


class Figure:
    """One value for each hour, and the advice on it."""

    def __init__(self, name: str, unit: str, choices: Iterable[str] = ()) -> None:
        self.name: Final = name
        self.unit: Final = unit
        self.choices: Final = tuple(choices)
        self.past: Final[list[float]] = []
        self.now = 0.0  # in this hour
        self.problem = ""  # of the last answer
        self._advice: Advice | None = None
        self._until_s = 0.0

    @property
    def advice(self) -> Advice | None:
        """None where there is none, or it is too old."""
        return self._advice if asyncio.get_running_loop().time() < self._until_s else None

    def take(self, advice: Advice | None) -> None:
        """The answer of this hour."""
        problem = "" if advice is None else problem_of(advice, self.past, self.choices)
        if problem and not self.problem:
            _log.warning("advice is not followed", extra={"figure": self.name, "reason": problem})
        self.problem, self._advice = problem, None if problem else advice
        self._until_s = asyncio.get_running_loop().time() + LASTS_S


class Advisor:
    """`run` it; tell it what is measured, and `end_hour` each hour."""

    def __init__(self, rules: Sequence[SiteRule], own: str, analyst: Analyst | None) -> None:
        self._analyst: Final = analyst
        shared = [rule for rule in reversed(rules) if own in rule.at]
        self._rpo_s: Final = {rule.match: rule.rpo_ns / 1e9 for rule in shared}
        self._lags: Final = {
            rule.match: Figure(
                f"sites/lag/{rule.match}", "s", dict.fromkeys([rule.send, *rule.send_by_analyst])
            )
            for rule in shared
            if rule.send_by_analyst
        }
        self._reads: Final = {
            (site, rule.match): Figure(f"sites/read/{site}/{rule.match}", "")
            for rule in shared
            for site in rule.at
            if "analyst" in rule.policies and site != own
        }
        self._figures: Final = [*self._lags.values(), *self._reads.values()]
        self._is_due: Final = asyncio.Event()

    # What is measured

    def note_lags(self, backlogs: Callable[[], Iterable[Backlog]]) -> None:
        """What other sites lack now."""
        for one in backlogs() if self._lags else ():
            if figure := self._lags.get(one.match):
                figure.now = max(figure.now, one.oldest_s)

    def note_read(self, site: str, match: str) -> None:
        """Programs at another site have read these keys."""
        if figure := self._reads.get((site, match)):
            figure.now = 1.0

    def end_hour(self) -> None:
        """Ask about the next one."""
        for figure in self._figures:
            figure.past.append(figure.now)
            del figure.past[:-HOURS_MAX]
            figure.now = 0.0
        self._is_due.set()

    async def run(self) -> None:
        """Until cancelled."""
        while self._analyst is not None and self._figures:
            await self._is_due.wait()
            self._is_due.clear()
            for figure in self._figures:
                figure.take(await self._ask(self._analyst, figure))

    async def _ask(self, analyst: Analyst, figure: Figure) -> Advice | None:
        question = SeriesQuestion(
            name=figure.name,
            unit=figure.unit,
            every_s=HOUR_S,
            values=list(figure.past),
            choices=list(figure.choices),
            within_s=ANSWER_S,
        )
        try:
            async with asyncio.timeout(ANSWER_S):
                return await analyst(question)
        except (TimeoutError, GatewayError) as error:
            reason = str(error) or f"no answer within {ANSWER_S:g} s"
            _log.debug("the fixed choice counts", extra={"figure": figure.name, "reason": reason})
            return None

    # What it advises

    def send_of(self, match: str) -> str:
        """`wait`, `later` or `never` for the keys of a rule; empty where the rule's own `send` counts."""
        figure = self._lags.get(match)
        if figure is None or (advice := figure.advice) is None:
            return ""
        return choose_send(advice, figure.choices, rpo_s=self._rpo_s[match])

    def expects_reads(self, site: str, match: str) -> bool | None:
        """Whether that site will read these keys in this hour; None: nobody knows."""
        figure = self._reads.get((site, match))
        return None if figure is None or (advice := figure.advice) is None else expects_reads(advice)

    def troubles(self) -> Collection[str]:
        """As `Part.troubles`."""
        return [
            f"advice on {one.name} is not followed: {one.problem}" for one in self._figures if one.problem
        ]
