"""What a repository offers to one gateway, after all signatures and hashes were checked."""

from __future__ import annotations

import msgspec

from gateway.fleet.manifest import Manifest
from gateway.fleet.rollout import GroupPlan, Rollout


class Offer(msgspec.Struct, frozen=True):
    """One roll-out of the gateway's group."""

    rollout: Rollout
    manifest: Manifest | None  # the one that fits this gateway
    unfit: str = ""  # why none does
    manifests: tuple[Manifest, ...] = ()  # for all processors, as a stick for a whole group needs them


class Verified(msgspec.Struct, frozen=True):
    """One publication, as one group sees it."""

    publication: int
    published_ms: int
    expires_ms: int  # of the signature that expires first
    plan: GroupPlan  # empty where the repository does not have the group yet
    offers: tuple[Offer, ...]  # in the order of the plan
    files: tuple[str, ...] = ()  # the paths that a mirror got; it needs no other metadata or targets
    fallbacks: tuple[Offer, ...] = ()  # of `GroupPlan.fallbacks`; installed only when the fleet server asks
