"""Compiles a text link: which lines each device takes, and when it is polled."""

from __future__ import annotations

import copy
from collections.abc import Collection, Hashable, Mapping, Sequence
from typing import Final, Self, cast

from drivers.text.models import TextDevice, TextLink, to_bytes
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.point import Layout
from gateway.kit.layouts import device_layout
from gateway.kit.messages.models import STALE_AFTER_NS, message_problems
from gateway.kit.messages.selection import Router, Selector


class LinkPlan:
    """The devices of one link. Implements `ReportingLink`, `MessageLink` and `ScheduledLink`."""

    delivers_messages: Final = True

    def __init__(
        self,
        link: LinkSpec,
        devices: Sequence[DeviceSpec],
        scans: Mapping[str, ScanClass],
        kept: Mapping[str, Layout] | None = None,
    ) -> None:
        """`kept` has layouts to reuse, by device name."""
        self._scans = scans
        self.link: Final = link
        self.kept_tags: Mapping[str, Collection[str]] = {}  # see `KeepingLink`
        self.model: Final = cast("TextLink", link.model)
        self.devices: Final = {device.name: device for device in devices if device.tags}
        self.layouts: Final = tuple(
            kept[name] if kept and name in kept else device_layout(device)
            for name, device in self.devices.items()
        )
        self.selectors: Final = {name: Selector(device) for name, device in self.devices.items()}
        self.decoders: Final = sorted({item.decoder for item in self.selectors.values() if item.decoder})
        self.routers: Final[dict[Hashable, Router[str]]] = {}
        self.requests: Final[dict[str, tuple[bytes, int]]] = {}  # by device, with the period in ns
        self.problems: Final[list[Problem]] = []
        for name, device in self.devices.items():
            selector = self.selectors[name]
            self.routers.setdefault(selector.syntax, Router(selector.decode)).add(selector, name)
            self.problems.extend(message_problems(device, payload_format=selector.format))
            if request := to_bytes(cast("TextDevice", device.model).request):
                self.requests[name] = (
                    request,
                    min(scans[tag.model.scan].every_ns for tag in device.tags.values()),
                )
        if len({request for request, _ in self.requests.values()}) > 1:
            self._check_responses_differ()

    @property
    def is_polled(self) -> bool:
        """Whether every device has a request."""
        return len(self.requests) == len(self.devices)

    def with_scans(self, scans: Mapping[str, ScanClass]) -> Self:
        """Return a copy whose `with_devices` uses these scan classes."""
        plan = copy.copy(self)
        plan._scans = scans  # noqa: SLF001 - of the same class
        return plan

    def with_devices(self, devices: Sequence[DeviceSpec], unchanged: Collection[str]) -> Self:
        """Return a link for `devices` that keeps the layouts of unchanged ones."""
        kept = {layout.device: layout for layout in self.layouts if layout.device in unchanged}
        return type(self)(self.link, devices, self._scans, kept)

    def stale_after_ns(self, device: str) -> int:
        """Return the default of a device's `stale_after`."""
        if device not in self.requests:
            return STALE_AFTER_NS
        return 3 * self.requests[device][1] + (1 + len(self.requests)) * self.model.timeout_ns

    def _check_responses_differ(self) -> None:
        """Refuse to tell responses apart by their order, because a late one would go to the next device."""
        seen: set[object] = {(None,)}
        for device in map(self.devices.__getitem__, self.requests):
            mark = cast("TextDevice", device.model).pattern, *self.selectors[device.name].conditions
            if mark in seen:
                found = f"device {device.name}, which would also read the responses to other requests"
                self.problems.append(Problem(device.path, found, "a where or a pattern of its own"))
            seen.add(mark)

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        fields = format_count(sum(map(len, self.layouts)), "field")
        return f"{fields} from lines of text, with {format_count(len(self.requests), 'request')}"
