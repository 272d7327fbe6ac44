"""Who would leave which view. Nobody does so alone: whoever gave one up may never vote in it again.

The papers have a member give up its primary as soon as its own patience ends. If the others go on, it has no
vote until they change the view too. Here it only says that it would, and votes on; f + 1 that say so convince
the rest, and a quorum leaves. As f + 1 of a quorum are honest, all honest members then hear of f + 1.
"""

from __future__ import annotations

from typing import Final

from gateway.cluster.consensus.strategy import NodeId


class ViewChangeVotes:
    """The earliest view that each member is content with. It never goes back."""

    def __init__(self, quorum: int, faults: int) -> None:
        self._quorum: Final = quorum
        self._faults: Final = faults
        self._views: Final[dict[NodeId, int]] = {}

    def hear(self, member: NodeId, view: int) -> None:
        """He wants this one, or a later one."""
        self._views[member] = max(view, self.of(member))

    def of(self, member: NodeId) -> int:
        """What he said last."""
        return self._views.get(member, 0)

    def vouched(self) -> int:
        """The latest view that f + 1 want, so that an honest one does."""
        return self._shared(self._faults + 1)

    def agreed(self) -> int:
        """The latest view that a quorum wants."""
        return self._shared(self._quorum)

    def _shared(self, count: int) -> int:
        views = sorted(self._views.values(), reverse=True)
        return views[count - 1] if len(views) >= count else 0
