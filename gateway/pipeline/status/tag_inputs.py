"""Finds the tags from which a calculated or time-window tag is derived."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from gateway.core.point import Layout
    from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
    from gateway.pipeline.windows.plan import WindowPlan


class TagInputs:
    """The direct inputs of the derived tags of one configuration, indexed on first use."""

    def __init__(
        self, virtual: VirtualPlan, windows: WindowPlan | None, write_only: Sequence[tuple[str, str]] = ()
    ) -> None:
        self.write_only: Final = write_only  # the tags whose only input is a command, with their devices
        self._virtual: Final = virtual
        self._groups: Final = () if windows is None else windows.groups
        self.layouts: Final[frozenset[Layout]] = frozenset(
            [*virtual.layouts, *(group.layout for group in self._groups)]
        )

    def of(self, name: str) -> Sequence[str]:
        """Return the names of the inputs of `device/tag`, including intermediate values."""
        return self._by_name.get(name, ())

    def origins(self, name: str) -> Iterator[str]:
        """Yield the direct and indirect inputs of `device/tag` that are not derived themselves."""
        seen, pending = {name}, [name]
        while pending:
            for source in set(self.of(pending.pop())) - seen:
                seen.add(source)
                if source in self._by_name:
                    pending.append(source)
                else:
                    yield source

    @cached_property
    def _by_name(self) -> dict[str, list[str]]:
        inputs = {
            virtual.shown.point.name: [source.tag for source in virtual.inputs]
            for virtual in self._virtual.points
        }
        for group in self._groups:
            for tag, column in group.layout.index.items():
                window = group.tags[column]
                source = group.sources[window.source].points[window.column]
                inputs[f"{group.layout.device}/{tag}"] = [source.name]
        return inputs
