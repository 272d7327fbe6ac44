"""Counts the hours in which nobody here used a copy that this site may give up, and says when it is time."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import Final

from gateway.cluster.given_up import NEEDLESS, PREFIXES, PREFIXES_END, given_up
from gateway.cluster.replication.adaptive import UNUSED_HOURS, count_unused
from gateway.cluster.replication.decision import Verdict
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")


class UnusedCopies:
    """`note` what programs use, `end_hour` each hour."""

    def __init__(self, store: AgentStore, rules: Sequence[SiteRule], own: str) -> None:
        self._store: Final = store
        self.hours: Final = {rule.match: 0 for rule in rules if rule.is_spare_at(own)}  # by match; it is kept
        self._used: Final[set[str]] = set()

    def note(self, matches: Iterable[str]) -> None:
        """Programs have read or written keys of these rules."""
        self._used.update(matches)

    async def end_hour(self) -> None:
        """Raises `NotAgent`."""
        needless = []
        for match, before in self.hours.items():
            is_used = match in self._used or self._is_given_up(match)  # whoever fetches it uses it
            self.hours[match], is_time = count_unused(before, is_used=is_used)
            if is_time:
                needless.append(match)
        self._used.clear()
        try:
            for match in needless:
                await self._store.change([Put(NEEDLESS + _prefix_of(match), b"")])
        except NotAgent:
            raise
        except GatewayError as error:
            _log.info("a copy that nobody needs stays", extra={"reason": str(error)})

    def _is_given_up(self, match: str) -> bool:
        prefix = _prefix_of(match)
        return prefix in given_up(self._store.copy.range(PREFIXES, PREFIXES_END), prefix or b"\x01")

    def verdicts(self, match: str) -> Sequence[Verdict]:
        """What becomes of the copy of this site."""
        if match not in self.hours:
            return ()
        if self._is_given_up(match):
            return (Verdict(policy="adaptive", says="the copy here is given up until somebody needs it"),)
        says = f"the copy here is given up after {UNUSED_HOURS} h without use"
        return (Verdict(policy="adaptive", says=says, figures={"unused_h": self.hours[match]}),)


def _prefix_of(match: str) -> bytes:
    return match.removesuffix("*").encode()
