"""A snapshot of a running gateway.

Releases exchange it as JSON, so fields may only be added, with defaults.
"""

from __future__ import annotations

import enum
from typing import Final, Protocol

import msgspec

from gateway.core.health.components import ListenerAccess

SNAPSHOT_PATH: Final = "/v1/snapshot"  # GET ?probe=PROBING, on the control socket
CONSOLE: Final = "server/console"
PATH: Final = "path/"  # ids of components that are only probed; those of proxies end in "proxy"


class Probing(enum.StrEnum):
    """Which destinations, recipients and servers a snapshot tries to connect to."""

    NONE = "none"
    MISSING = "missing"  # after a change: peers not yet reached with their current settings; does not wait
    ALL = "all"  # for a baseline: probes all peers and waits up to a few seconds for the results


class Reach(enum.StrEnum):
    """The result of a test connection."""

    UNKNOWN = "unknown"  # no probe was attempted
    PENDING = "pending"
    REACHED = "reached"
    FAILED = "failed"


class GroupMember(Protocol):
    """A service that makes this gateway a member of a group.

    A change must not disconnect it from the other members.
    """

    def absence(self) -> str:
        """Return a description of the missing members, or an empty string."""
        ...


class UplinkSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """The delivery state of one uplink."""

    trouble: str = ""  # why it is not connected
    acknowledged: int = 0  # messages with values or documents acknowledged so far
    is_sending: bool = False  # messages were acknowledged in the last few seconds
    backlog: int = 0
    backlog_age_s: float = 0.0  # age of the oldest batch; 0 if unknown


class DeviceSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """The link and state of one device."""

    link: str
    state: str  # as in `DeviceStatus`
    is_waiting: bool = False  # its next message may be hours away, so its silence proves nothing


class ComponentSnapshot(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One component of the health model."""

    state: str = "ok"  # a value of `ComponentState`
    reason: str = ""
    driver: str = ""
    settings: str = ""  # a digest of its configuration; empty if unknown
    uid: str = ""
    address: str = ""  # a digest of its peer, by which a rename is recognised
    progress: int = 0  # completed work so far
    is_busy: bool = False  # it completed work within the last minute
    pending: int = 0
    reach: Reach = Reach.UNKNOWN
    reach_error: str = ""
    # listener settings and clients, if the component accepts connections
    entrance: ListenerAccess | None = None


class GatewaySnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a running gateway at one moment."""

    pid: int
    started: str  # with `pid`, it distinguishes one run from the next
    configuration: str  # configuration version
    tags: frozenset[str] = frozenset()  # device/tag
    good: frozenset[str] = frozenset()
    neutral: dict[str, str] = {}  # the `TagState` of each tag that is neither good nor faulty
    has_changes: bool = False  # values changed within the last seconds
    is_standby: bool = False  # its partner in a redundant pair delivers the values
    uplinks: dict[str, UplinkSnapshot] = {}
    devices: dict[str, DeviceSnapshot] = {}
    components: dict[str, ComponentSnapshot] = {}  # by id, such as `destination/lab`
    illness: str = ""  # why `/healthz` fails
    # describes the missing members; None if the gateway is not in a cluster
    cluster_trouble: str | None = None
    main_file: str = ""  # the configuration's main file as a `file:` URI; empty if unknown
    outline: bytes = b""  # see `gateway.change.packed`; empty if unknown

    @property
    def run(self) -> str:
        """An identifier of this run, which changes with each start."""
        return f"{self.pid} {self.started}"
