"""The edge node's view of the gateway's current values and device states."""

from __future__ import annotations

from collections.abc import Callable, Iterable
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
from gateway.kit.sparkplug.wire.columns import BirthRow
from gateway.kit.sparkplug.wire.node import NodeMetrics
from gateway.pipeline.flow.outboxes.outbox import Position
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.flow.uplink import UplinkFeed, UplinkPorts

STOP_REASON: Final = "Gateway/Stop Reason"  # empty unless the gateway stops because of a failure


class Plant(Protocol):
    """The gateway state that an edge node needs. Methods run on the event loop and do no I/O."""

    def set_feed(self, feed: UplinkFeed) -> None:
        """Apply a configuration."""
        ...

    def current_values(self, layout: Layout) -> Iterable[BirthRow]:
        """Return the current values of a layout's points."""
        ...

    def position(self) -> Position:
        """Return the journal position up to which `current_values` reflects all records."""
        ...

    def is_unreachable(self, device: str) -> bool:
        """Return whether a device is unreachable."""
        ...

    def has_responded(self, device: str) -> bool:
        """Return whether any tag of the device has a current reading, or it has no tags to read."""
        ...

    def is_calculated(self, layout: Layout) -> bool:
        """Return whether the gateway calculates these points, so that their values do not prove a device
        alive.
        """
        ...

    def node_metrics(self) -> NodeMetrics:
        """Return the node's own metrics, always with the same names and types."""
        ...


class GatewayPlant:
    """Implements `Plant` for one uplink of a running gateway."""

    def __init__(self, ports: UplinkPorts, command_metrics: Callable[[], NodeMetrics] = lambda: {}) -> None:
        self._command_metrics: Final = command_metrics
        self._ports: Final = ports
        self._feed: UplinkFeed
        self._layouts: dict[str, list[Layout]] = {}  # by device

    def set_feed(self, feed: UplinkFeed) -> None:
        """Apply a new configuration. It must be called before any other method."""
        self._feed = feed
        self._layouts = {}
        for layout in feed.layouts:
            self._layouts.setdefault(layout.device, []).append(layout)

    def current_values(self, layout: Layout) -> Iterable[BirthRow]:
        """Return a layout's current values from the process image.

        Arrival times are converted with the current wall clock, which may have been adjusted since.
        """
        image, clock = self._ports.image(), self._ports.clock
        now_ns, monotonic_ns = clock.wall_ns(), clock.monotonic_ns()
        is_clock_trusted = self._feed.site.journal.unsynchronised != "mark" or clock.is_synchronised()
        trust = GOOD if is_clock_trusted else CLOCK_NOT_SYNCHRONISED
        if not image.has(layout):  # the layout of a removed rule that still has a backlog
            return [
                BirthRow(column, None, BAD | NOT_YET_READ, now_ns, None, trust)
                for column in range(len(layout))
            ]
        view = image.snapshot(layout).view()
        wall_offset_ns = now_ns - monotonic_ns
        return [
            BirthRow(
                column,
                value,
                quality,
                arrived_ns + wall_offset_ns if arrived_ns else now_ns,
                source_ns,
                trust if source_ns is None else item_at(view.time_quality, column),
            )
            for column, (value, quality, source_ns, arrived_ns) in enumerate(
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
        """Return the journal position up to which `current_values` reflects all records."""
        return self._ports.position()

    def is_unreachable(self, device: str) -> bool:
        """Return whether a device is unreachable or removed.

        A purely calculated device is always reachable.
        """
        spec = self._feed.site.devices.get(device)
        if spec is None:
            return True
        return bool(spec.as_read().tags and self._ports.commands.offline_reason(device))

    def has_responded(self, device: str) -> bool:
        """Return whether any tag of the device has a current reading, or it has no tags to read."""
        read = [layout for layout in self._layouts.get(device, ()) if not self.is_calculated(layout)]
        no_response_flags = NOT_YET_READ | COMM_LOST | STALE | SUBSTITUTED
        return not read or any(
            not row.quality & no_response_flags for layout in read for row in self.current_values(layout)
        )

    def is_calculated(self, layout: Layout) -> bool:
        """Return whether none of a layout's points is read from the device."""
        spec = self._feed.site.devices.get(layout.device)
        return spec is not None and layout.index.keys().isdisjoint(spec.as_read().tags)

    def node_metrics(self) -> NodeMetrics:
        """Return the node's metrics: the gateway's identity, delivery progress and failed commands."""
        status = self._ports.status()
        return {
            "Gateway/Name": status["gateway"],
            "Gateway/Site": status["site"] or "",
            "Gateway/Configuration": status["config"],
            "Gateway/Epoch": status["epoch"],
            "Gateway/Committed": "{}/{}".format(*status["committed"]),
            "Gateway/Delivered": "{}/{}".format(*status["delivered"]),
            "Gateway/Backlog": sum(box.backlog for box in chain.from_iterable(self._feed.lanes)),
            STOP_REASON: status.get("reason", ""),
            **self._command_metrics(),
        }
