"""Count the hours for which an evictable local copy has gone unused, and mark it for eviction when due."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import Final

from gateway.cluster.keyvalue.evicted_copies import NEEDLESS, PREFIXES, PREFIXES_END, evicted_prefixes
from gateway.cluster.replication.adaptive import UNUSED_HOURS, count_unused
from gateway.cluster.replication.decision import Verdict
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")


class UnusedCopies:
    """Tracks the use of evictable copies. Call `record_use` for each use and `end_hour` hourly."""

    def __init__(self, store: AgentStore, rules: Sequence[SiteRule], own_site: str) -> None:
        self._store: Final = store
        # hours without use, by rule; persisted
        self.hours: Final = {rule.match: 0 for rule in rules if rule.is_evictable_at(own_site)}
        self._used: Final[set[str]] = set()

    def record_use(self, matches: Iterable[str]) -> None:
        """Record that programs have read or written keys of these rules."""
        self._used.update(matches)

    async def end_hour(self) -> None:
        """Update the counts and mark the copies that are due for eviction. Raises `NotAgentError`."""
        to_evict = []
        for match, before in self.hours.items():
            # refetching an evicted copy counts as use
            is_used = match in self._used or self._is_evicted(match)
            self.hours[match], is_due = count_unused(before, is_used=is_used)
            if is_due:
                to_evict.append(match)
        self._used.clear()
        try:
            for match in to_evict:
                await self._store.change([Put(NEEDLESS + _prefix_of(match), b"")])
        except NotAgentError:
            raise
        except GatewayError as error:
            _log.info("cannot mark an unused copy for eviction", extra={"reason": str(error)})

    def _is_evicted(self, match: str) -> bool:
        prefix = _prefix_of(match)
        return prefix in evicted_prefixes(self._store.copy.range(PREFIXES, PREFIXES_END), prefix or b"\x01")

    def verdicts(self, match: str) -> Sequence[Verdict]:
        """Return an explanation of the eviction state of this site's copy."""
        if match not in self.hours:
            return ()
        if self._is_evicted(match):
            return (Verdict(policy="adaptive", says="the local copy is evicted until it is needed"),)
        summary = f"the local copy will be evicted after {UNUSED_HOURS} h without use"
        return (Verdict(policy="adaptive", says=summary, figures={"unused_h": self.hours[match]}),)


def _prefix_of(match: str) -> bytes:
    return match.removesuffix("*").encode()
