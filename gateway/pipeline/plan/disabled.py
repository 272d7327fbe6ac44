"""Disabled devices, which keep their layouts but are given to no running driver."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NoReturn

import msgspec

from gateway.config.site import LinkSpec
from gateway.core.driver import CompiledLink
from gateway.core.errors import Problem
from gateway.core.point import Layout

DEVICE_DISABLED: Final = "the device is disabled"


class DisabledLink(msgspec.Struct, frozen=True, eq=False):
    """The `CompiledLink` of a link whose devices are all disabled."""

    link: LinkSpec
    layouts: Sequence[Layout] = ()
    problems: Sequence[Problem] = ()

    def make_driver(self, **_ports: object) -> NoReturn:
        """Raise `RuntimeError`, because the link must not be opened."""
        raise RuntimeError(f"all devices of the link {self.link.name} are disabled")


def disabled_layouts(links: Iterable[CompiledLink], previous: Iterable[Layout]) -> Iterator[Layout]:
    """Yield the layouts of links that never run. Equal ones of `previous` are reused, so nothing restarts."""
    layouts = [layout for link in links for layout in link.layouts]
    devices = {layout.device for layout in layouts}
    existing = {_content(layout): layout for layout in previous if layout.device in devices}
    return (existing.get(_content(layout), layout) for layout in layouts)


def _content(layout: Layout) -> tuple[object, ...]:
    return layout.device, layout.scan, layout.is_of_spans, *layout.points
