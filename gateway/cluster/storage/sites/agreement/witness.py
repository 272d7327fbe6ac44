"""The third place: it lends the lead of keys to one site at a time."""

from __future__ import annotations

import asyncio
from typing import Final

from gateway.cluster.rule_guards import Lead, decode_lead
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.lead_records import WITNESSED, Grant, Renew, encode
from gateway.cluster.storage.sites.agreement.store_steps import unchanged
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock

LEASE_S: Final = 15.0
DRIFT: Final = 0.02  # by which clocks may run faster or slower than the truth


class Witness:
    """It counts its own running time, from after it has lent the lead."""

    def __init__(self, store: AgentStore, *, clock: Clock) -> None:
        self._store: Final = store
        self._clock: Final = clock
        self._asked: Final = asyncio.Lock()  # one after the other, so that each knows of the one before
        self._renewed_ns: Final[dict[str, int]] = {}
        self._began_ns: Final = clock.monotonic_ns()  # the agent before this one may have lent it until then

    async def renew(self, sender: str, request: Renew) -> Grant:
        """Who leads from now on. Raises as `AgentStore.change`."""
        async with self._asked:
            return await self._renew(sender, request)

    async def _renew(self, sender: str, request: Renew) -> Grant:
        copy, match = self._store.copy, request.match
        key = WITNESSED + match.encode()
        while True:
            item = copy.get(key)
            lead = None if item is None else decode_lead(item.value)
            # A witness that is new, or from a backup, cannot know whose lease its predecessor renewed last.
            may_guess = self._is_past(self._began_ns)
            if lead is None or (lead.site == sender and request.epoch > lead.epoch and not request.to):
                if not (may_guess or request.is_undisputed):
                    return Grant(0, "")
                is_new = request.is_wanted and not request.is_undisputed
                found = Lead(max(1, request.epoch + is_new), request.to or sender)
            elif lead.site == sender:
                is_given = request.to and request.epoch == lead.epoch + 1  # and no question from before
                found = Lead(request.epoch, request.to) if is_given else lead
            elif request.is_wanted and self._is_over(match):
                found = Lead(max(lead.epoch, request.epoch) + 1, sender)
            else:
                return Grant(lead.epoch, lead.site, lead.after)
            # Also where nothing changes: a change from before, whose answer was lost, must not come after it.
            then = [Put(key, encode(found))]
            if await self._store.change(then, checks=[unchanged(copy, key)]) is not None:
                self._renewed_ns[match] = self._clock.monotonic_ns()
                is_taken = lead is not None and lead.site != sender
                return Grant(found.epoch, found.site, found.after, is_taken)

    def _is_over(self, match: str) -> bool:
        return self._is_past(self._renewed_ns.get(match, self._began_ns))

    def _is_past(self, lent_ns: int) -> bool:
        """Whether a lease that began then has ended for certain."""
        return self._clock.monotonic_ns() - lent_ns > LEASE_S * (1 + DRIFT) * 1e9
