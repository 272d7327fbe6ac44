"""The witness: a third site that leases the leadership of a rule to one site at a time."""

from __future__ import annotations

import asyncio
from typing import Final

from gateway.cluster.rule_guards import RuleLeader, decode_lead
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.leadership_records import WITNESSED, Grant, Renew, encode
from gateway.cluster.storage.sites.store_steps import unchanged_condition
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock

LEASE_S: Final = 15.0
DRIFT: Final = 0.02  # fraction by which a clock may run fast or slow


class Witness:
    """Grants leadership leases. It times each lease on its own monotonic clock, starting after the grant."""

    def __init__(self, store: AgentStore, *, clock: Clock) -> None:
        self._store: Final = store
        self._clock: Final = clock
        # serialises requests, so that each sees the result of the previous one
        self._lock: Final = asyncio.Lock()
        self._renewed_ns: Final[dict[str, int]] = {}
        # the previous agent may have granted a lease until this time
        self._started_ns: Final = clock.monotonic_ns()

    async def renew(self, sender: str, request: Renew) -> Grant:
        """Handle a `Renew` request and return the resulting leader. Raises like `AgentStore.change`."""
        async with self._lock:
            return await self._renew(sender, request)

    async def _renew(self, sender: str, request: Renew) -> Grant:
        copy, match = self._store.copy, request.match
        key = WITNESSED + match.encode()
        while True:
            item = copy.get(key)
            lead = None if item is None else decode_lead(item.value)
            # A witness that is new, or restored from a backup, cannot know whose lease its predecessor
            # renewed last.
            may_guess = self._has_expired(self._started_ns)
            if lead is None or (lead.site == sender and request.epoch > lead.epoch and not request.to):
                if not (may_guess or request.is_undisputed):
                    return Grant(0, "")
                is_new = request.is_wanted and not request.is_undisputed
                granted = RuleLeader(max(1, request.epoch + is_new), request.to or sender)
            elif lead.site == sender:
                # the epoch check excludes a delayed earlier request
                is_handed_over = request.to and request.epoch == lead.epoch + 1
                granted = RuleLeader(request.epoch, request.to) if is_handed_over else lead
            elif request.is_wanted and self._is_lease_expired(match):
                granted = RuleLeader(max(lead.epoch, request.epoch) + 1, sender)
            else:
                return Grant(lead.epoch, lead.site, lead.after)
            # Write even if nothing changes, so that an earlier write whose response was lost cannot take
            # effect later.
            operations = [Put(key, encode(granted))]
            if await self._store.change(operations, checks=[unchanged_condition(copy, key)]) is not None:
                self._renewed_ns[match] = self._clock.monotonic_ns()
                is_taken = lead is not None and lead.site != sender
                return Grant(granted.epoch, granted.site, granted.after, is_taken)

    def _is_lease_expired(self, match: str) -> bool:
        return self._has_expired(self._renewed_ns.get(match, self._started_ns))

    def _has_expired(self, granted_ns: int) -> bool:
        """Return whether a lease that was granted at `granted_ns` has certainly expired."""
        return self._clock.monotonic_ns() - granted_ns > LEASE_S * (1 + DRIFT) * 1e9
