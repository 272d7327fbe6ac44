"""The state that a gateway should have, from its signed plan and the server's rollback orders. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from gateway.fleet.agent.memory import Memory
from gateway.fleet.host.record import slot_of
from gateway.fleet.identity import Identity
from gateway.fleet.trust.verified import Offer


def offers_for(identity: Identity, memory: Memory) -> tuple[Offer, ...]:
    """Return the offered roll-outs. There are none from a group that the gateway is leaving or has left."""
    verified = memory.verified
    if verified is None or verified.plan.group != identity.group or has_moved(identity, memory):
        return ()
    fallbacks = (offer for offer in verified.fallbacks if offer.rollout.number in memory.fallbacks)
    return (*verified.offers, *fallbacks)


def has_moved(identity: Identity, memory: Memory) -> bool:
    """Return whether the plan moves the gateway to another group, which the installer has yet to apply."""
    verified = memory.verified
    if verified is None or verified.plan.group != identity.group:
        return False
    return verified.plan.moves.get(identity.gateway, identity.group) != identity.group


def desired_state(offers: Iterable[Offer], recalled: Collection[int]) -> dict[str, Offer]:
    """Return the roll-out that each slot should have. A slot without one stays as it is.

    `offers` are those of the plan, followed by the fallbacks that the server has put in their place.
    """
    return {slot_for(offer): offer for offer in offers if offer.rollout.number not in recalled}


def slot_for(offer: Offer) -> str:
    """Return the slot that an offer replaces."""
    return slot_of(offer.rollout.kind, offer.rollout.name)
