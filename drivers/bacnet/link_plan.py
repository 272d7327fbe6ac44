"""The properties that the driver of one link reads and writes, computed without I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, cast

from drivers.bacnet.address import PRESENT_VALUE
from drivers.bacnet.models import BacnetDevice, BacnetLink, BacnetTag, BacnetWrite
from drivers.bacnet.wire.names import Property
from drivers.bacnet.wire.services import Reference
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.config.tags.device_tags import per_template
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.point import Layout
from gateway.core.values.limit import Limit
from gateway.kit.layouts import scan_layouts
from gateway.kit.link_keys import limits_of


class Item(NamedTuple):
    """The object property that a tag reads."""

    tag: str
    datatype: str
    reference: Reference
    flags: Reference | None = None  # the object's status flags, for a present value


class Group(NamedTuple):
    """The tags of one layout, by column."""

    layout: Layout
    items: list[Item]
    limits: dict[int, Limit]


class Target(NamedTuple):
    """A writable tag."""

    item: Item
    reference: Reference  # differs from the item's for an override
    priority: int | None
    write: BacnetWrite
    layout: Layout
    column: int


class DevicePlan(NamedTuple):
    """A device with its polled tags by scan class, and its subscribed tags."""

    name: str
    model: BacnetDevice
    polled: list[Group]
    subscribed: Group | None
    fallback_ns: int  # polling period of the subscribed tags while they have no subscription


class _Tag(NamedTuple):
    item: Item
    model: BacnetTag


def _compile_tags(specs: Mapping[str, TagSpec]) -> dict[str, _Tag]:
    tags = {}
    for name, spec in specs.items():
        if isinstance(model := spec.model, BacnetTag):
            reference = model.reference().on_wire()
            has_status = reference.property == PRESENT_VALUE
            flags = Reference(reference.object, Property.STATUS_FLAGS) if has_status else None
            tags[name] = _Tag(Item(name, model.datatype(), reference, flags), model)
    return tags


class LinkPlan:
    """The devices of one link."""

    reports_current_values: Final = True

    def __init__(self, link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> None:
        self.link: Final = link
        self.model: Final = cast("BacnetLink", link.model)
        self.targets: Final[dict[tuple[str, str], Target]] = {}
        self.groups: Final[dict[Layout, Group]] = {}
        self.devices: Final = {device.name: self._plan_device(device, scans) for device in devices}
        self.layouts: Final = tuple(self.groups)
        self.periods_ns: Final = {
            layout: scans[layout.scan].every_ns for layout in self.groups if layout.scan
        }
        self.problems: Sequence[Problem] = list(self._conflicts())

    def _plan_device(self, device: DeviceSpec, scans: Mapping[str, ScanClass]) -> DevicePlan:
        tags = per_template(device.tags, _compile_tags)
        layouts = scan_layouts(device)
        cov_tags = [name for name, tag in tags.items() if tag.model.cov]
        if cov_tags:  # their layout has no scan class, because an unchanged value is not sent again
            names = {old.scan: [tag for tag in old.index if not tags[tag].model.cov] for old in layouts}
            layouts = [
                Layout(
                    device=device.name,
                    scan=scan,
                    points=[device.tags[tag].point for tag in members],
                    attributes=device.attributes,
                )
                for scan, members in (names | {"": cov_tags}).items()
                if members
            ]
        groups = []
        for layout in layouts:
            groups.append(Group(layout, [tags[tag].item for tag in layout.index], limits_of(device, layout)))
            self.groups[layout] = groups[-1]
            for name, column in layout.index.items():
                item, model = tags[name]
                if model.write is not None:
                    priority = model.override or (model.write.priority if item.flags else None)
                    target = Target(item, model.at.on_wire(), priority, model.write, layout, column)
                    self.targets[device.name, name] = target
        subscribed = groups.pop() if cov_tags else None
        fallback_ns = min((scans[tags[tag].model.scan].every_ns for tag in cov_tags), default=0)
        return DevicePlan(device.name, cast("BacnetDevice", device.model), groups, subscribed, fallback_ns)

    def _conflicts(self) -> list[Problem]:
        """Find devices that give one instance different addresses. Several may describe parts of one."""
        first: dict[int, DevicePlan] = {}
        problems = []
        for device in self.devices.values():
            model, other = device.model, first.setdefault(device.model.instance, device)
            addresses = [
                (settings.address, settings.network, settings.mac) for settings in (model, other.model)
            ]
            if addresses[0] != addresses[1]:
                found = f"instance {model.instance}, which device {other.name} has at another address"
                expected = "an instance that is unique in the BACnet network, or the same address"
                problems.append(Problem(("devices", device.name, "instance"), found, expected))
        return problems

    def item(self, device: str, tag: str) -> tuple[Item, Group, int]:
        """Return a tag's item, with its group and column."""
        groups = (group for layout, group in self.groups.items() if layout.device == device)
        group = next(group for group in groups if tag in group.layout.index)
        return group.items[group.layout.index[tag]], group, group.layout.index[tag]

    def scanned_layouts(self) -> Sequence[Layout]:
        """Return the polled layouts. Implements `ScanningLink`."""
        return tuple(self.periods_ns)

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        polled = sum(map(len, self.periods_ns))
        subscribed = sum(map(len, self.layouts)) - polled
        devices = format_count(len(self.devices), "device")
        return f"{devices}: {format_count(polled, 'tag')} polled, {subscribed:,} subscribed to (COV)"
