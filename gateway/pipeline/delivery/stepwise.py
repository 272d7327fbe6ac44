"""Matches two outlines by way of the configurations between them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from itertools import pairwise
from typing import Final

from gateway.core.outline import Outline, Succession


class StepwiseSuccession(Succession):
    """The succession from the first of several outlines to the last.

    A `uid` can be removed and later given to another entry, which only the single steps show. An entry that
    was removed and has returned is found only by comparing the ends.
    """

    def __init__(self, outlines: Sequence[Outline]) -> None:
        super().__init__(outlines[0], outlines[-1])
        self._outlines: Final = outlines

    @cached_property
    def devices(self) -> dict[str, str]:
        """The devices that remain."""

        def has_moved(old: str, new: str) -> bool:
            return self._old_place(self.old.devices[old]) != self._new_place(self.new.devices[new])

        return _corrected(super().devices, (step.devices for step in self._steps), has_moved)

    @cached_property
    def tags(self) -> dict[str, str]:
        """The tags that remain, as `device/tag`."""

        def has_moved(old: str, new: str) -> bool:
            tag = self.old.tag(old)
            return tag is not None and bool(tag.address) and not self.is_same_field_point(old, new)

        return _corrected(super().tags, (step.tags for step in self._steps), has_moved)

    @cached_property
    def _steps(self) -> list[Succession]:
        return [Succession(old, new) for old, new in pairwise(self._outlines)]


def _corrected(
    direct: dict[str, str], steps: Iterable[Mapping[str, str]], has_moved: Callable[[str, str], bool]
) -> dict[str, str]:
    """Replace the pairs with different addresses, if the steps lead to an entry with the same address."""
    followed = {old: old for old, new in direct.items() if has_moved(old, new)}
    for step in steps if followed else ():
        followed = {old: step[now] for old, now in followed.items() if now in step}
    better = {old: new for old, new in followed.items() if not has_moved(old, new)}
    taken = set(better.values())
    return {old: new for old, new in direct.items() if new not in taken} | better
