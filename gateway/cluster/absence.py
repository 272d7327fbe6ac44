"""Describes which members of a cluster are away. A change or an update must not add to them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol


class _Member(Protocol):
    @property
    def number(self) -> int: ...
    @property
    def role(self) -> str: ...
    @property
    def is_connected(self) -> bool: ...


class Membership(Protocol):
    """The fields of `ClusterView` that every release has."""

    @property
    def name(self) -> str: ...
    @property
    def state(self) -> str: ...
    @property
    def reason(self) -> str: ...
    @property
    def members(self) -> Sequence[_Member]: ...


def describe_absence(cluster: Membership) -> str:
    """Return a sentence, or an empty string if all members take part."""
    if cluster.state == "stopped":
        return f"the gateway takes no part in the cluster {cluster.name}: {cluster.reason}"
    away = [str(peer.number) for peer in cluster.members if not peer.is_connected and peer.role != "outside"]
    return f"members of the cluster {cluster.name} are away: {', '.join(away)}" if away else ""
