"""What a node has to know of the gateway it stands for."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain, repeat
from typing import Final, Protocol

from gateway.core.point import Layout
from gateway.core.quality import (
    BAD,
    CLOCK_NOT_SYNCHRONISED,
    COMM_LOST,
    GOOD,
    NOT_YET_READ,
    STALE,
    SUBSTITUTED,
)
from gateway.pipeline.flow.outbox import Position
from gateway.pipeline.flow.uplink import UplinkFeed, UplinkPorts
from gateway.uplink.sparkplug.wire.columns import BirthRow
from gateway.uplink.sparkplug.wire.node import About


class Plant(Protocol):
    """Asked on the event loop, and answered from memory."""

    def known(self, layout: Layout) -> Iterable[BirthRow]:
        """What is known now of the points of a layout."""
        ...

    def position(self) -> Position:
        """Everything numbered up to here is in what `known` says."""
        ...

    def is_gone(self, device: str) -> bool:
        """Whether the device cannot be reached."""
        ...

    def has_responded(self, device: str) -> bool:
        """Whether a tag of the device shows a current response. True if it has no tags to read."""
        ...

    def is_calculated(self, layout: Layout) -> bool:
        """Whether the gateway calculates these points, so that their values do not prove a device alive."""
        ...

    def about(self) -> About:
        """Metrics of the node itself; the same names and types each time."""
        ...


class GatewayPlant:
    """Implements `Plant` for one uplink of a running gateway."""

    def __init__(self, ports: UplinkPorts) -> None:
        self._ports: Final = ports
        self._feed: UplinkFeed
        self._layouts: dict[str, list[Layout]] = {}  # by device

    def use(self, feed: UplinkFeed) -> None:
        """The configuration is this from now on; before anything is asked."""
        self._feed = feed
        self._layouts = {}
        for layout in feed.layouts:
            self._layouts.setdefault(layout.device, []).append(layout)

    def known(self, layout: Layout) -> Iterable[BirthRow]:
        """From the image. When a value came is told by today's clock, which may have been set since."""
        image, clock = self._ports.image(), self._ports.clock
        now_ns, monotonic_ns = clock.wall_ns(), clock.monotonic_ns()
        is_sure = self._feed.site.journal.unsynchronised != "mark" or clock.is_synchronised()
        trust = GOOD if is_sure else CLOCK_NOT_SYNCHRONISED
        if not image.has(layout):  # of a rule that is gone and has something to deliver
            return [
                BirthRow(column, None, BAD | NOT_YET_READ, now_ns, None, trust)
                for column in range(len(layout))
            ]
        view = image.snapshot(layout).view()
        behind_ns = now_ns - monotonic_ns
        return [
            BirthRow(column, value, quality, came_ns + behind_ns if came_ns else now_ns, source_ns, trust)
            for column, (value, quality, source_ns, came_ns) in enumerate(
                zip(
                    tuple(view.values),
                    view.quality if isinstance(view.quality, tuple) else repeat(view.quality),
                    view.source_ns if isinstance(view.source_ns, tuple) else repeat(view.source_ns),
                    view.monotonic_ns if isinstance(view.monotonic_ns, tuple) else repeat(view.monotonic_ns),
                    strict=False,
                )
            )
        ]

    def position(self) -> Position:
        """As `Plant.position`."""
        return self._ports.position()

    def is_gone(self, device: str) -> bool:
        """As `Plant.is_gone`. What is calculated in the gateway is there as long as it is configured."""
        spec = self._feed.site.devices.get(device)
        if spec is None:
            return True
        return bool(spec.as_read().tags and self._ports.commands.offline_reason(device))

    def has_responded(self, device: str) -> bool:
        """As `Plant.has_responded`."""
        read = [layout for layout in self._layouts.get(device, ()) if not self.is_calculated(layout)]
        silent = NOT_YET_READ | COMM_LOST | STALE | SUBSTITUTED
        return not read or any(not row.quality & silent for layout in read for row in self.known(layout))

    def is_calculated(self, layout: Layout) -> bool:
        """As `Plant.is_calculated`."""
        spec = self._feed.site.devices.get(layout.device)
        return spec is not None and layout.index.keys().isdisjoint(spec.as_read().tags)

    def about(self) -> About:
        """Who we are, and how far we are."""
        said = self._ports.status()
        return {
            "Gateway/Name": said["gateway"],
            "Gateway/Site": said["site"] or "",
            "Gateway/Configuration": said["config"],
            "Gateway/Epoch": said["epoch"],
            "Gateway/Committed": "{}/{}".format(*said["committed"]),
            "Gateway/Delivered": "{}/{}".format(*said["delivered"]),
            "Gateway/Backlog": sum(box.backlog for box in chain.from_iterable(self._feed.lanes)),
        }
