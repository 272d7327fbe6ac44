"""Views of the fleet for `gateway fleet status`, the console and webhooks."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from gateway.fleet.condition import Condition
from gateway.fleet.manifest import Kind
from gateway.fleet.reasons import Cause
from gateway.fleet.report import BoardImage, Installed, Phase, SavedCopy

RolloutState: TypeAlias = Literal[
    "running", "pausing", "stopped", "finished", "returning", "returned", "replaced"
]
RolloutEventKind: TypeAlias = Literal["stopped", "finished", "returned"]


class Failure(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway on which a roll-out failed, and the reason."""

    gateway: str
    reason: str
    since_ms: int
    rolled_back_to: str = ""  # such as `version 2`; empty unless it has reported a complete rollback


class RolloutView(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one roll-out, with the number of gateways in each state."""

    number: int
    kind: Kind
    name: str
    version: str
    groups: tuple[str, ...]
    published_ms: int
    published_by: str
    state: RolloutState
    reason: str  # what it is waiting for, or why it is stopped
    since_ms: int
    stages: tuple[str, ...]
    stage: int  # starts at 1
    may_return: bool
    gateways: int
    kept: int
    under_way: int
    failed: int
    returned: int
    waiting: int
    failures: tuple[Failure, ...] = ()
    drifted: int = 0  # gateways that kept it, but no longer run it; not counted in `kept`
    tried: int = 0  # waiting gateways that have tried it, and keep their slot in the stage
    may_retry: bool = False  # a retry would apply to at least one gateway
    is_recalled: bool = False  # its rollback is in force, even if it is replaced
    state_version: str = (
        ""  # as If-Match, it keeps `resume` from applying to failures or drift that came later
    )


def is_by_operator(reason: str) -> bool:
    """Return whether a user stopped or rolled back a roll-out."""
    return Cause.parse(reason) is Cause.OPERATOR


class AwaitingApproval(msgspec.Struct, frozen=True, kw_only=True):
    """A roll-out that has one signature and is not published until a second person has signed it."""

    group: str
    title: str
    published_by: str
    published_ms: int


class UpdateView(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a roll-out on a gateway that has not kept it yet."""

    rollout: int
    title: str
    phase: Phase
    reason: str
    since_ms: int = 0
    cause: str = ""  # the type of a wait, such as `prerequisite`
    is_overdue: bool = False  # the wait or the rollback needs attention
    rolled_back_to: str = ""  # such as `version 2`; empty unless it has reported a complete rollback

    @property
    def summary(self) -> str:
        """A one-line summary, such as `maps meters 1.4: failed, REASON`."""
        rollback = f" (rolled back to {self.rolled_back_to})" * bool(self.rolled_back_to)
        return f"{self.title}: {self.phase}" + f", {self.reason}" * bool(self.reason) + rollback


class GatewayView(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one gateway according to its last report."""

    gateway: str
    group: str
    site: str = ""
    machine: str = ""
    heard_ms: int | None = None  # time of the last report; null if it has never reported
    by_stick: bool = False
    is_silent: bool = False
    is_revoked: bool = msgspec.field(default=False, name="is_shut_out")
    installed: tuple[Installed, ...] = ()
    updates: tuple[UpdateView, ...] = ()
    trouble: str = ""
    condition: Condition | None = None  # as of the last report; null if unknown
    is_outdated: bool = False  # the report is overdue or came by stick, so the condition may have changed
    clones: tuple[str, ...] = ()  # the machines that report with its key, if there are several
    remote_support: bool | None = None  # whether its log and support file can be fetched; null if unknown
    attention: tuple[str, ...] = ()  # all reasons why it needs attention
    boards: tuple[BoardImage, ...] = ()  # the images that its boards run
    saved_copies: tuple[SavedCopy, ...] = ()  # replaced changes on site that are not acknowledged
    admitted_ms: int = 0  # as If-Match, it keeps `shut-out` from applying to a replacement

    @property
    def needs_attention(self) -> bool:
        """Whether an operator should check this gateway."""
        has_failed = any(update.phase in {"failed", "refused"} for update in self.updates)
        return not self.is_revoked and (has_failed or self.is_silent or bool(self.trouble or self.attention))


class VersionCount(msgspec.Struct, frozen=True, kw_only=True):
    """The number of gateways that run one version."""

    kind: Kind
    name: str
    version: str
    gateways: int


class GatewayFilter(msgspec.Struct, frozen=True, kw_only=True):
    """The filter that selects which gateways are listed."""

    # search terms for name, group, site, version and reason
    find: Annotated[str, msgspec.Meta(max_length=200)] = ""
    attention: bool = False  # only those that need attention
    limit: Annotated[int, msgspec.Meta(ge=0, le=10_000)] = 10_000


class FleetView(msgspec.Struct, frozen=True, kw_only=True):
    """The state of the whole fleet.

    Roll-outs are listed newest first. Gateways that need attention come first, each part sorted by name.
    """

    now_ms: int
    publication: int
    expires_ms: int  # when the repository's signatures expire
    rollouts: tuple[RolloutView, ...]
    awaiting: tuple[AwaitingApproval, ...]
    versions: tuple[VersionCount, ...]
    members: int  # excluding gateways that are shut out
    need_attention: int
    matching: int  # number of gateways that match the filter, regardless of its limit
    gateways: tuple[GatewayView, ...]
    troubles: tuple[str, ...] = ()  # errors of the server itself: its repository, its store or a webhook


class AuditLine(msgspec.Struct, frozen=True, kw_only=True):
    """An audit record of a user's action or a decision by the server."""

    time_ms: int
    by: str
    did: str


class RolloutEvent(msgspec.Struct, frozen=True, kw_only=True):
    """A notification that a roll-out has stopped, finished or been rolled back."""

    event: RolloutEventKind
    rollout: int
    title: str
    reason: str
    time_ms: int
