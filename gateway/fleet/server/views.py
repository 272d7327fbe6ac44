"""The fleet as `gateway fleet status`, the console and webhooks show it."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from gateway.fleet.condition import Condition
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Installed, Phase

RolloutState: TypeAlias = Literal[
    "running", "pausing", "stopped", "finished", "returning", "returned", "replaced"
]
RolloutEventKind: TypeAlias = Literal["stopped", "finished", "returned"]


class Failure(msgspec.Struct, frozen=True, kw_only=True):
    """Where a roll-out failed, and why."""

    gateway: str
    reason: str
    since_ms: int


class RolloutView(msgspec.Struct, frozen=True, kw_only=True):
    """One roll-out, with how many of its gateways are how far."""

    number: int
    kind: Kind
    name: str
    version: str
    groups: tuple[str, ...]
    published_ms: int
    published_by: str
    state: RolloutState
    reason: str  # what it waits for, or why it is stopped
    since_ms: int
    stages: tuple[str, ...]
    stage: int  # from 1
    may_return: bool
    gateways: int
    kept: int
    under_way: int
    failed: int
    returned: int
    waiting: int
    failures: tuple[Failure, ...] = ()


class AwaitingApproval(msgspec.Struct, frozen=True, kw_only=True):
    """Signed by one person, and not published until the second one has signed."""

    group: str
    title: str
    published_by: str
    published_ms: int


class UpdateView(msgspec.Struct, frozen=True, kw_only=True):
    """A roll-out that one gateway has not kept."""

    rollout: int
    title: str
    phase: Phase
    reason: str
    since_ms: int = 0

    @property
    def summary(self) -> str:
        """One line: `maps meters 1.4: failed, REASON`."""
        return f"{self.title}: {self.phase}" + f", {self.reason}" * bool(self.reason)


class GatewayView(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway, as it last reported."""

    gateway: str
    group: str
    site: str = ""
    machine: str = ""
    heard_ms: int | None = None  # null: never
    by_stick: bool = False
    is_silent: bool = False
    is_shut_out: bool = False
    installed: tuple[Installed, ...] = ()
    updates: tuple[UpdateView, ...] = ()
    trouble: str = ""
    condition: Condition | None = None  # as of the last report; null: unknown
    is_outdated: bool = False  # the report is overdue or came by stick, so the condition may have changed
    clones: tuple[str, ...] = ()  # the machines that report with its key, if there are several
    remote_support: bool | None = None  # whether its log and support file can be fetched; null: unknown
    attention: tuple[str, ...] = ()  # all reasons why it needs attention

    @property
    def needs_attention(self) -> bool:
        """Whether a person should look at it."""
        has_failed = any(update.phase in {"failed", "refused"} for update in self.updates)
        return not self.is_shut_out and (has_failed or self.is_silent or bool(self.trouble or self.attention))


class VersionCount(msgspec.Struct, frozen=True, kw_only=True):
    """How many gateways run one version."""

    kind: Kind
    name: str
    version: str
    gateways: int


class GatewayFilter(msgspec.Struct, frozen=True, kw_only=True):
    """Which gateways are listed."""

    find: Annotated[str, msgspec.Meta(max_length=200)] = ""  # words: of name, group, site, version, reason
    attention: bool = False  # only those that need attention
    limit: Annotated[int, msgspec.Meta(ge=0, le=10_000)] = 10_000


class FleetView(msgspec.Struct, frozen=True, kw_only=True):
    """Roll-outs are listed newest first; gateways by name, those that need attention first."""

    now_ms: int
    publication: int
    expires_ms: int  # of the repository
    rollouts: tuple[RolloutView, ...]
    awaiting: tuple[AwaitingApproval, ...]
    versions: tuple[VersionCount, ...]
    members: int  # without those that are shut out
    need_attention: int
    matching: int  # how many gateways fit the filter, whatever its limit
    gateways: tuple[GatewayView, ...]
    troubles: tuple[str, ...] = ()  # of the server itself: its repository, its store, a webhook


class AuditLine(msgspec.Struct, frozen=True, kw_only=True):
    """What a person did, or the server decided."""

    time_ms: int
    by: str
    did: str


class RolloutEvent(msgspec.Struct, frozen=True, kw_only=True):
    """What people and their programs want to be told."""

    event: RolloutEventKind
    rollout: int
    title: str
    reason: str
    time_ms: int
