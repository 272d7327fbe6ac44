"""Matches two outlines by way of the configurations between them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from itertools import pairwise
from typing import Final

from gateway.core.changes.outline import Outline, Succession


class StepwiseSuccession(Succession):
    """The succession from the first of several outlines to the last.

    A `uid` can be removed and later given to another entry, which only the single steps show. An entry that
    was removed returns only with its address: one that is added elsewhere under its name is another entry.
    """

    def __init__(self, outlines: Sequence[Outline]) -> None:
        super().__init__(outlines[0], outlines[-1])
        self._outlines: Final = outlines

    @cached_property
    def devices(self) -> dict[str, str]:
        """The devices that remain."""
        return self._corrected(super().devices, lambda step: step.devices, Succession.is_same_station)

    @cached_property
    def tags(self) -> dict[str, str]:
        """The tags that remain, as `device/tag`."""
        return self._corrected(super().tags, lambda step: step.tags, _keeps_address)

    @cached_property
    def _steps(self) -> list[tuple[Succession, Succession]]:
        """The successions to each later outline, from the previous one and from the first."""
        return [(Succession(old, new), Succession(self.old, new)) for old, new in pairwise(self._outlines)]

    def _corrected(
        self,
        direct: dict[str, str],
        pairs_of: Callable[[Succession], Mapping[str, str]],
        stays: Callable[[Succession, str, str], bool],
    ) -> dict[str, str]:
        """Replace each pair that has different addresses with the result of the steps, if they have one."""
        staying = {old: new for old, new in direct.items() if stays(self, old, new)}
        moved = [old for old in direct if old not in staying]
        followed = {old: old for old in moved}
        for step, so_far in self._steps if moved else ():
            pairs = pairs_of(step)
            followed = {old: pairs[now] for old, now in followed.items() if now in pairs}
            taken = set(followed.values())
            for old in moved:
                now = None if old in followed else pairs_of(so_far).get(old)
                if now is not None and now not in taken and stays(so_far, old, now):
                    followed[old] = now
        taken = set(staying.values())
        return staying | {old: new for old, new in followed.items() if new not in taken}


def _keeps_address(succession: Succession, old: str, new: str) -> bool:
    tag = succession.old.tag(old)
    return tag is None or not tag.address or succession.is_same_field_point(old, new)
