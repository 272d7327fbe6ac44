"""The updates that a repository offers to one gateway, after all signatures and hashes are verified."""

from __future__ import annotations

import msgspec

from gateway.fleet.manifest import Manifest
from gateway.fleet.rollout import GroupPlan, Rollout


class Offer(msgspec.Struct, frozen=True):
    """One roll-out of the gateway's group."""

    rollout: Rollout
    manifest: Manifest | None  # the manifest that matches this gateway
    unfit: str = ""  # why no manifest matches
    manifests: tuple[Manifest, ...] = ()  # for all architectures, as needed on a stick for a whole group


class Verified(msgspec.Struct, frozen=True):
    """A verified publication, restricted to one group."""

    publication: int
    published_ms: int
    expires_ms: int  # expiry of the signature that expires first
    plan: GroupPlan  # empty if the repository does not have the group yet
    offers: tuple[Offer, ...]  # in the order of the plan
    files: tuple[str, ...] = ()  # the paths written to a mirror; it needs no other metadata or targets
    # from `GroupPlan.fallbacks`; installed only at the fleet server's request
    fallbacks: tuple[Offer, ...] = ()
