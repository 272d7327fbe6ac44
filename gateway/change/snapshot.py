"""A running gateway at one moment. Releases exchange it as JSON, so fields are only added, with defaults."""

from __future__ import annotations

import enum
from typing import Final, Protocol

import msgspec

from gateway.core.components import Entrance

SNAPSHOT_PATH: Final = "/v1/snapshot"  # GET ?probe=PROBING, on the control socket
CONSOLE: Final = "server/console"
PATH: Final = "path/"  # ids of components that are only probed; those of proxies end in "proxy"


class Probing(enum.StrEnum):
    """Which destinations, recipients and servers a snapshot tries to connect to."""

    NONE = "none"
    MISSING = "missing"  # for a trial: those not yet reached with their current settings; does not wait
    ALL = "all"  # for a baseline: waits for the results, a few seconds at most


class Reach(enum.StrEnum):
    """The result of a test connection."""

    UNKNOWN = "unknown"  # none was tried
    PENDING = "pending"
    REACHED = "reached"
    FAILED = "failed"


class GroupMember(Protocol):
    """A service that makes this gateway one of several. A change must not cost it the others."""

    def absence(self) -> str:
        """Return which members are away, or an empty string."""
        ...


class UplinkSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """The deliveries of one uplink."""

    trouble: str = ""  # why it is not connected
    acknowledged: int = 0  # messages with values or documents so far
    is_sending: bool = False  # some were acknowledged within the last seconds
    backlog: int = 0
    backlog_age_s: float = 0.0  # of its oldest batch; 0 if unknown


class DeviceSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """One device."""

    link: str
    state: str  # as in `DeviceStatus`


class ComponentSnapshot(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One component of the health model."""

    state: str = "ok"  # a value of `ComponentState`
    reason: str = ""
    driver: str = ""
    settings: str = ""  # a digest of its configuration; empty if unknown
    progress: int = 0  # completed work so far
    is_busy: bool = False  # it completed some within the last minute
    pending: int = 0
    reach: Reach = Reach.UNKNOWN
    reach_error: str = ""
    entrance: Entrance | None = None  # of a component that accepts connections


class GatewaySnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway that responds."""

    pid: int
    started: str  # with `pid`, it distinguishes one run from the next
    configuration: str  # its version
    tags: frozenset[str] = frozenset()  # device/tag
    good: frozenset[str] = frozenset()
    has_changes: bool = False  # values changed within the last seconds
    uplinks: dict[str, UplinkSnapshot] = {}
    devices: dict[str, DeviceSnapshot] = {}
    components: dict[str, ComponentSnapshot] = {}  # by id, such as `destination/lab`
    illness: str = ""  # why `/healthz` fails
    cluster_trouble: str | None = None  # which members are away; None if it is not a member

    @property
    def run(self) -> str:
        """A text that changes with each start."""
        return f"{self.pid} {self.started}"
