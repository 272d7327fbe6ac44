"""Tracks the releases of the other members, so that nothing is used before all of them support it."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import Final

from gateway.aio.host.software_version import software_version
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.wire.frames import Welcome
from gateway.cluster.wire.releases import UNKNOWN_RELEASE, Release
from gateway.core.oldest_peer import UNNAMED_RELEASE, describe_too_old, is_too_old
from gateway.disk.written_formats import version_to_write

_software_version: Final = cache(software_version)


def local_release() -> Release:
    """Return this member's release. On probation it accepts only what the last good release can read."""
    return Release(_software_version(), version_to_write("store"))


class MemberReleases:
    """The last known release of each other member."""

    def __init__(self) -> None:
        self.by_member: Final[dict[NodeId, Release]] = {}

    def of(self, node: NodeId) -> Release:
        """Return the release of another member."""
        return self.by_member.get(node, UNKNOWN_RELEASE)

    def on_welcome(self, node: NodeId, welcome: Welcome) -> None:
        """Handle a member's acceptance of a connection."""
        self.by_member[node] = welcome.release or Release(UNNAMED_RELEASE, UNKNOWN_RELEASE.store)

    def is_too_old(self, node: NodeId) -> bool:
        """Return whether a member's release is no longer supported.

        Such a member stays in the cluster, but no message of the consensus passes in either direction, as in
        a partition. Its connections stay open, so that the next handshake shows its upgrade.
        """
        return is_too_old(self.of(node).version)

    def describe_too_old(self, node: NodeId) -> str:
        """Return the sentence about a member that is too old."""
        return describe_too_old(f"member {node}", self.of(node).version)

    def store_error(self, version: int, nodes: Iterable[NodeId]) -> str:
        """Return which members lack this version of the format `store`, or an empty string."""
        lacking = [node for node in sorted(nodes) if self.of(node).store < version]
        if not lacking:
            return ""
        return (
            f"this operation is not supported by {self._describe(lacking)}: "
            "complete the update there, or remove the member"
        )

    def _describe(self, nodes: Iterable[NodeId]) -> str:
        return " and ".join(f"member {node} (version {self.of(node).version or 'unknown'})" for node in nodes)
