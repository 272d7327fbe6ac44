"""The status that a driver reports about a link or server, and about its devices."""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping
from typing import Literal, TypeAlias

import msgspec

from gateway.core.health.components import ListenerLoad
from gateway.core.health.wire_counts import WireCounts

DeviceState: TypeAlias = Literal["ok", "degraded", "demoted", "unknown"]
"""A device's state.

`degraded`: some of its data is missing. `demoted`: it does not respond and is polled less often.
"""


class LinkState(enum.Enum):
    """State of a link."""

    DOWN = "down"
    CONNECTING = "connecting"
    UP = "up"  # also while the connection is closed because the peer closes idle ones


class DeviceReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one device. Counters start when the driver is created."""

    name: str
    state: DeviceState
    reason: str = ""  # why its state is not `ok`
    scans: int = 0
    failures: int = 0
    overruns: int = 0  # scans that were skipped or late because the last one had not ended
    identity: Mapping[str, str] = {}  # vendor, product, version … as the device reports them


class LinkReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one link. Counters start when the driver is created."""

    state: LinkState
    address: str  # the peer's address, or a server's listening address
    reason: str = ""  # why it is not up
    warning: str = ""  # a problem on a link that is up
    losses: tuple[str, ...] = ()  # the parts of `warning` that degrade the link's health; see `with_losses`
    counters: Mapping[str, int] = {}  # additional protocol-specific counters, keyed by human-readable names
    wire: WireCounts = WireCounts()
    connects: int = 0
    bytes_received: int = 0
    bytes_sent: int = 0
    points_read: int = 0
    paused_scans: int = 0  # skipped because the storage was full
    devices: Collection[DeviceReport] = ()
    listener: ListenerLoad | None = None  # connection load, for a server that accepts connections
    is_passive: bool = False  # its devices send when they choose, so waiting for one (`unknown`) is no fault
    is_unresponsive: bool = False  # it is not up because no values arrive over its open connection
    is_slow: bool = False  # reading each device once can take minutes, so a change does not wait for that
    # each `device/tag` that is not polled, and should have had a value by now
    overdue_tags: tuple[str, ...] = ()
    halted: Mapping[str, str] = {}  # why a program is not running, by device, or under "" for the whole link

    @property
    def is_up(self) -> bool:
        """Whether the link works."""
        return self.state is LinkState.UP

    def with_losses(self, *warnings: str) -> LinkReport:
        """Return the report with warnings about input that is ignored or dropped. Empty ones are skipped."""
        warning = "; ".join(filter(None, (self.warning, *warnings)))
        return msgspec.structs.replace(self, warning=warning, losses=(*self.losses, *filter(None, warnings)))
