"""The plan of an HTTP link: which path, records and layouts each device has."""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, Self, cast

import msgspec

from drivers.http.credentials import Credentials
from drivers.http.models import HttpDevice, HttpLink
from gateway.config.resolve.loops import CommandOutput, TopicInput, peer_name
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.health.line_load import Line, LineDemand
from gateway.core.point import Layout
from gateway.kit.layouts import device_layout, scan_layouts
from gateway.kit.messages.models import message_problems
from gateway.kit.messages.reader import MessageReader
from gateway.kit.messages.selection import Router, Selector


class DevicePlan(NamedTuple):
    """A device, and where its data comes from."""

    spec: DeviceSpec
    target: str  # see `HttpLink.target_of`
    selector: Selector
    layouts: Sequence[Layout]


class LinkPlan:
    """The devices and paths of one link. Creating it reads the link's secrets."""

    disabled_targets: frozenset[str] = frozenset()

    def __init__(
        self,
        link: LinkSpec,
        devices: Sequence[DeviceSpec],
        scans: Mapping[str, ScanClass],
        known: Mapping[str, DevicePlan] | None = None,
    ) -> None:
        """`known` has plans to reuse, by device name."""
        self.link: Final = link
        self.kept_tags: Mapping[str, Collection[str]] = {}  # see `KeepingLink`
        self.model: Final = cast("HttpLink", link.model)
        self.reports_current_values: Final = self.model.listen is None  # a webhook may deliver a backlog
        self.delivers_messages: Final = self.model.listen is not None
        self.credentials: Final = Credentials(self.model, link.name)
        self.problems: Final = [
            msgspec.structs.replace(problem, path=(*link.path, *problem.path))
            for problem in self.credentials.problems
        ]
        self.devices: Final[dict[str, DevicePlan]] = {}
        self.routers: Final[dict[str, Router[str]]] = {}  # by target
        self._first_selectors: Final[dict[str, Selector]] = {}
        for device in devices:
            self._add(device, (known or {}).get(device.name))
        self.layouts: Final = tuple(layout for plan in self.devices.values() for layout in plan.layouts)
        self.periods_ns: Final = {layout: scans[layout.scan].every_ns for layout in self.scanned_layouts()}

    def with_devices(self, devices: Sequence[DeviceSpec], unchanged: Collection[str]) -> Self | None:
        """Return a webhook link for `devices`, or None for a link that polls. Implements `AdaptingLink`."""
        if self.model.listen is None:
            return None
        return type(self)(self.link, devices, {}, {name: self.devices[name] for name in unchanged})

    def ignoring(self, devices: Sequence[DeviceSpec]) -> Self:
        """Return a link that knows the paths of these disabled devices. Implements `IgnoringLink`."""
        link = copy.copy(self)
        link.disabled_targets = frozenset(
            self.model.target_of(device.name, cast("HttpDevice", device.model)) for device in devices
        )
        return link

    def _add(self, device: DeviceSpec, known: DevicePlan | None) -> None:
        model = cast("HttpDevice", device.model)
        target = self.model.target_of(device.name, model)
        plan = known or DevicePlan(device, target, Selector(device), self._create_layouts(device))
        self.devices[device.name], selector = plan, plan.selector
        self.problems.extend(message_problems(device, payload_format=selector.format))
        if self.model.listen is not None and "?" in (model.path or ""):
            self.problems.append(
                Problem((*device.path, "path"), "a query in a webhook's path", "only a path")
            )
        if not device.tags:
            return
        self.routers.setdefault(target, Router(selector.decode)).add(selector, device.name)
        first = self._first_selectors.setdefault(target, selector)
        if first.syntax != selector.syntax:
            keys = f"format: {first.format}" if isinstance(first.syntax, str) else "columns or pattern"
            keys = f"decoder: {first.decoder}" if first.decoder else keys
            expected = f"{keys}, like the other devices with this path"
            self.problems.append(Problem((*device.path, "format"), f"the format {selector.format}", expected))

    def _create_layouts(self, device: DeviceSpec) -> list[Layout]:
        """Return a device's layouts. A webhook's has no scan class, whose period would make it stale."""
        if self.model.listen is None:
            return scan_layouts(device)
        return [device_layout(device)] if device.tags else []

    def create_reader(self, layout: Layout, now_ns: int) -> MessageReader:
        """Create the reader of one layout."""
        plan = self.devices[layout.device]
        return MessageReader(
            plan.spec, layout, now_ns=now_ns, payload_format=plan.selector.format,
            timestamps=self.model.timestamps, is_polled=self.model.listen is None,
        )  # fmt: skip

    def scanned_layouts(self) -> Sequence[Layout]:
        """Return the layouts that are polled. Implements `ScanningLink`."""
        return self.layouts if self.model.listen is None else ()

    def line_demands(self) -> list[LineDemand]:
        """Return the requests of each scan. Implements `SharedLineLink`."""
        requests = {(self.devices[layout.device].target, ns) for layout, ns in self.periods_ns.items()}
        line = Line("server", at_once=min(self.model.connections_max, len(requests)))
        return [LineDemand(every_ns, 1, line) for _, every_ns in sorted(requests)]

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        fields = format_count(sum(map(len, self.layouts)), "field")
        if self.model.listen is not None:
            return f"{fields}, received by webhooks at {format_count(len(self.routers), 'path')}"
        requests = {(self.devices[layout.device].target, layout.scan) for layout in self.layouts}
        return f"{fields}, polled with {format_count(len(requests), 'request')}"

    def topic_inputs(self) -> Iterable[TopicInput]:
        """Yield the path of each device. A link that polls has none. See `TopicLink`."""
        if self.model.listen is not None:
            peer = peer_name("http", self.model.listen)
            for plan in self.devices.values():
                device, path = plan.spec, plan.target
                model = cast("HttpDevice", device.model)
                where = {} if model.records else model.where  # its paths may start at a part of a message
                yield TopicInput(peer=peer, filter=path, device=device, tags=tuple(device.tags), where=where)

    def command_outputs(self) -> Iterable[CommandOutput]:
        """Return nothing, because the link sends no commands. See `TopicLink`."""
        return ()
