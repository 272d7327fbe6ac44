"""Describes which members of a cluster are offline.

A configuration change or an update must not take another one offline.
"""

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
    """The fields of `ClusterView` that tell who is absent."""

    @property
    def name(self) -> str: ...
    @property
    def state(self) -> str: ...
    @property
    def reason(self) -> str: ...
    @property
    def members(self) -> Sequence[_Member]: ...


def describe_absence(cluster: Membership) -> str:
    """Return a sentence that names the absent members, or an empty string if all members participate."""
    if cluster.state == "stopped":
        return f"the gateway is not participating in cluster {cluster.name}: {cluster.reason}"
    away = [str(peer.number) for peer in cluster.members if not peer.is_connected and peer.role != "outside"]
    return f"members of cluster {cluster.name} are offline: {', '.join(away)}" if away else ""


def unlisted_warnings(numbers: Sequence[int]) -> list[str]:
    """Return a warning for each member that was deleted from the configuration but not removed."""
    return [
        f"member {number} is not in `members`, but still belongs to the cluster: run "
        f"`gateway cluster remove {number}` on the leader, or add it to `members`"
        for number in numbers
    ]
