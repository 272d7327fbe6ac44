"""The facts that the parts of a gateway report to the health model.

A component is one thing that can fail by itself: a link, a server, an uplink, a recipient, an index. A part
returns its components from `MonitoredPart.components()`, from memory and only when called. It reports facts,
and `gateway.pipeline.status.model` draws the conclusions: pending work without progress, repeated crashes of
a task and a full listener make a component degraded, whatever state it reports.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S

STALL_NS: Final = 30 * NS_PER_S
"""Default time for which work may be pending without progress."""


class ComponentKind(enum.StrEnum):
    """The kinds of components, in the order in which they are listed."""

    LINK = "link"
    SERVER = "server"
    SOURCE = "source"  # document source
    RECORD = "record"  # triggered record
    JOURNAL = "journal"
    UPLINK = "uplink"
    DESTINATION = "destination"  # document destination
    RECIPIENT = "recipient"  # notification recipient
    INDEX = "index"
    MEMBER = "member"  # cluster member
    REPLICA = "replica"
    SITE = "site"
    SERVICE = "service"  # a part as a whole; the model adds one for each part
    TASK = "task"  # a crashing task that no component lists; only the model creates these


class ComponentState(enum.StrEnum):
    """The state of a component. Only `DEGRADED` and `DOWN` are reported as problems."""

    OK = "ok"
    STARTING = "starting"  # the first attempt has not ended; down after `stall_ns` without progress
    STANDBY = "standby"  # idle on purpose: disabled, paused, or active on another gateway; never stalls
    DEGRADED = "degraded"  # does part of its work, or does it late
    DOWN = "down"  # does none of its work

    @property
    def is_problem(self) -> bool:
        """Whether an operator has to act."""
        return self in {ComponentState.DEGRADED, ComponentState.DOWN}


class ListenerAccess(msgspec.Struct, frozen=True, kw_only=True):
    """A listener's address and its clients. See `gateway.core.health.client_log`."""

    host: str
    port: int  # as configured
    medium: str = "tcp"  # or tls, udp
    allow: tuple[str, ...] = ()  # networks; empty admits every address
    clients: dict[str, str] = {}  # current and recent clients, each with the address that it connected to
    refused: dict[str, str] = {}  # hosts that have tried and were never served, each with the reason
    served: tuple[str, ...] = ()  # the hosts that were served since the listener started


class ListenerLoad(msgspec.Struct, frozen=True, kw_only=True):
    """The connection load of a listener.

    It is full at `limit`, unless that is 1 or 2, or when `turned_away` rises.
    """

    connections: int
    limit: int
    turned_away: int = 0  # total of connections rejected or evicted for lack of room
    entrance: ListenerAccess | None = None


class DeviceOutage(msgspec.Struct, frozen=True):
    """The facts about a device that does not respond."""

    reason: str
    failures: int  # a counter of failed requests; 0 if the device is never sent any


class Component(msgspec.Struct, frozen=True, kw_only=True):
    """A snapshot of one component. `kind` and `name` identify it. No field may contain patient data."""

    kind: ComponentKind
    name: str
    state: ComponentState = ComponentState.OK
    reason: str = ""  # why it is not ok, without its name: "connection refused"; while it is ok, a remark
    warnings: tuple[str, ...] = ()  # problems that are independent of `state`; each makes it degraded
    device_warning: str = ""  # the item of a link's `warnings` that lists its failing devices

    pending: int = 0  # accepted work that should be progressing now; excludes work that is held on purpose
    unit: str = "items"  # what `pending` counts, in the plural
    pending_age_ns: int = 0  # age of the oldest pending work, if known; reveals progress that is too slow
    progress: int | None = None  # any counter that changes when work completes; the model records when
    progress_ns: int | None = None  # instead of `progress`: the monotonic time of the last completed work
    activity: int = 0  # a counter that changes while unfinished work advances; 0 if unknown
    stall_ns: int = STALL_NS

    tasks: tuple[str, ...] = ()  # names of its supervised tasks, so that their crashes are attributed to it
    listener: ListenerLoad | None = None
    # a link's devices that are not known to respond, by name; None while the first response is awaited
    outages: Mapping[str, DeviceOutage | None] = {}
    sleeping: frozenset[str] = frozenset()  # those of them that may be switched off now, without a fault
    only_device: str = ""  # the device of a link that connects to no other; their failures are the same
    overdue_tags: tuple[str, ...] = ()  # see `LinkReport`
    halted: Mapping[str, str] = {}  # as in `LinkReport`, without the devices that do not respond
    # a stable name for each thing that is wrong with it; a new one raises its alarm again
    causes: frozenset[str] = frozenset()
    # component ids; while one of them fails, a stall here is attributed to it
    depends_on: tuple[str, ...] = ()
    is_blocked: bool = False  # its attempts fail in a dependency; it is ok, and `message` is about it
    is_vital: bool = False  # only a restart ends a lasting stall or crash loop, so `/livez` fails

    message: str = ""
    """The sentence for `/healthz` while `state` is a finding, if not "<kind> <name> is <state>: <reason>".

    Components may share a sentence, and the part's `health()` may return it too. It is then shown once and
    attributed to these components.
    """
    findings: tuple[str, ...] = ()  # other texts of `health()` about it; the rest are about the whole service

    @property
    def id(self) -> str:
        """The unique name, such as `uplink/cloud`."""
        return component_id(self.kind, self.name)


JOURNAL_NAME: Final = "values"
"""The name of the component for the journal of values."""
PROCESS_NAME: Final = "process"
"""The name of the service whose housekeeping task calls `MonitoredPart.each_second`."""


def component_id(kind: ComponentKind, name: str) -> str:
    """Return the id of a component, as used in `Component.depends_on`."""
    return f"{kind.value}/{name}"
