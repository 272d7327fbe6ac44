"""What may be written to each point of a configuration."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from gateway.config.site import Site
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import Layout
from gateway.core.role import Role
from gateway.pipeline.commands.judgement import Queue, Writable


class Writables(Mapping[str, Writable]):
    """By device/tag. Each is worked out when a command asks for it: few of many points ever get one."""

    def __init__(self, site: Site, layouts: Sequence[Layout]) -> None:
        self._devices: Final = site.devices
        self._layouts: Final = layouts
        self._index: Final = LayoutIndex(layouts)
        exposed = (one for rule in site.expose for one in rule.points)
        self._switched: Final = {one.point.name for one in exposed if one.model.write and one.model.is_switch}
        self._known: Final[dict[str, Writable]] = {}  # those that were asked for

    def __getitem__(self, name: str) -> Writable:
        found = self._known.get(name)
        if found is None:
            found = self._known[name] = self._worked_out(name)
        return found

    def _worked_out(self, name: str) -> Writable:
        place = self._index.named(name)
        if place is None:
            raise KeyError(name)
        layout, column = place
        point = layout.points[column]
        model = self._devices[layout.device].tags[point.tag].model
        write = model.write
        if write is None:
            return Writable(point=point)
        is_switch = model.is_switch or name in self._switched
        queue = Queue.NEVER if is_switch else Queue(write.queue)
        role = Role.of(write.role)
        return Writable(point=point, low=write.min, high=write.max, queue=queue, role=role)

    def __iter__(self) -> Iterator[str]:
        return _names(self._layouts)

    def __len__(self) -> int:
        return sum(map(len, self._layouts))


def _names(layouts: Iterable[Layout]) -> Iterator[str]:
    return (point.name for layout in layouts for point in layout.points)
