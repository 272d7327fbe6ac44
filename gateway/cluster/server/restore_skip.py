"""Lets restored members agree on revisions that no lost write has used.

Each restore leaves a minimum revision in the member's `runs` file. While the store is below it, the member
proposes a `Skip` with a random size ahead of its other entries. The first one in the log applies.
"""

from __future__ import annotations

from typing import Final

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import Members, NodeId
from gateway.cluster.membership.releases import MemberReleases, local_release
from gateway.cluster.wire.commands import Request, Skip, encode_request
from gateway.disk.written_formats import is_on_probation


class RestoreSkip:
    """One member's proposal."""

    def __init__(self, random: int) -> None:
        self.min_revision = 0
        self.leader: NodeId | None = None  # under which the member last checked the revision
        self._random: Final = random

    def entry(self, members: Members, releases: MemberReleases) -> bytes | None:
        """Return the log entry, or None while a member may run a release that cannot apply it.

        A new version of the format `store` would instead bar every gateway from that release.
        """
        versions = {releases.of(node).version for node in quorum.all_members(members)}
        if versions - {"", local_release().version} or is_on_probation():
            return None
        return encode_request(Request(0, Skip(self.min_revision, self._random)))
