"""The names under which the values of an earlier configuration are delivered."""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

import msgspec

from gateway.core.batch import Batch
from gateway.core.changes.outline import Succession
from gateway.core.point import Layout

REMOVED_SUFFIX: Final = "-removed"


class RenamedLayout(Layout):
    """A recorded layout under other names. It is valid for one configuration, so store `recorded` instead."""

    __slots__ = ("recorded",)

    def __init__(self, recorded: Layout, device: str, tags: Iterable[str]) -> None:
        super().__init__(
            device=device,
            scan=recorded.scan,
            points=[
                msgspec.structs.replace(point, device=device, tag=tag)
                for point, tag in zip(recorded.declared_points, tags, strict=True)
            ],
            attributes=recorded.attributes,
            is_of_spans=recorded.is_of_spans,
        )
        self.recorded: Final = recorded


def as_recorded(batch: Batch) -> Batch:
    """Return a record with the names that it had when it was accepted."""
    layout = batch.layout
    return msgspec.structs.replace(batch, layout=layout.recorded) if type(layout) is RenamedLayout else batch


def renamed_layout(layout: Layout, succession: Succession, followed: frozenset[str] | None) -> Layout:
    """Return a layout of `succession.old` without the names that others have in `succession.new`.

    Such a device or tag gets its current name, or else `REMOVED_SUFFIX`. So does one that was renamed to a
    name in `followed`, or with None, any that has kept its identity. Those of an unanswered ambiguous edit
    keep their recorded names.
    """
    old, new, device = succession.old, succession.new, layout.device
    if device not in old.devices or succession.is_undecided(device):
        return layout

    def is_followed(name: str, now: str | None) -> bool:
        if followed is None:
            return succession.keeps_identity(name, now)
        return now is not None and now.rpartition("/")[2] in followed

    staying = {tag for tag in layout.index if _keeps_its_name(succession, f"{device}/{tag}")}
    successor = device if staying else succession.devices.get(device)
    if device in new.devices or is_followed(device, successor):
        device = successor or _unused(device, new.devices)
    current = new.devices[device].tags if device in new.devices else {}
    tags = []
    for tag in layout.index:
        name = f"{layout.device}/{tag}"
        now = succession.tags.get(name)
        is_kept = old.tag(name) is None or tag in staying or succession.is_undecided(name)
        if is_kept or not (tag in current or is_followed(name, now)):
            tags.append(tag)
        elif now is not None and now.startswith(f"{device}/"):
            tags.append(now.partition("/")[2])
        else:
            tags.append(_unused(tag, {*current, *layout.index, *tags}))
    is_same = device == layout.device and tags == list(layout.index)
    if is_same or len(set(tags)) < len(tags):  # duplicates: the outline is not that of this record
        return layout
    return RenamedLayout(layout, device, tags)


def _keeps_its_name(succession: Succession, name: str) -> bool:
    """Return whether a name still has its field point, while its identity has gone to another one."""
    is_same = succession.is_same_field_point
    return is_same(name, name) and not is_same(name, succession.tags.get(name, name))


def _unused(name: str, taken: Container[str]) -> str:
    while name in taken:
        name += REMOVED_SUFFIX
    return name
