"""A gateway's report to the fleet server, and the server's response."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Annotated, Final, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from gateway.core.oldest_peer import is_too_old
from gateway.core.shown_state import state_version
from gateway.fleet.condition import Condition, problem_types
from gateway.fleet.diagnostics import FileRequest
from gateway.fleet.manifest import Count, Kind, Name, Sha256
from gateway.fleet.reasons import ROLLBACK_FAILED, ROLLING_BACK

REPORT_BYTES_MAX: Final = 256_000
REASON_CHARACTERS_MAX: Final = 2000
Reason: TypeAlias = Annotated[str, msgspec.Meta(max_length=REASON_CHARACTERS_MAX)]
# Unix time; the limit keeps every value a valid date
Milliseconds: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=10**14)]
Short: TypeAlias = Annotated[str, msgspec.Meta(max_length=256)]

Phase: TypeAlias = Literal[
    "fetching",
    "waiting",  # for its window, a cheaper hour, or a member of its cluster
    "ready",  # fully downloaded and ready to switch
    "installing",  # verify, check, switch
    "watching",  # the new version is on probation
    "kept",
    "retrying",  # rolled back, but the previous version was no healthier, so this is not a failure
    "refused",  # rejected; nothing was changed
    "failed",  # rolled back automatically
    "returned",  # rolled back at an operator's request
]
IN_PROGRESS: Final[frozenset[Phase]] = frozenset({"installing", "watching"})
FAILURES: Final[frozenset[Phase]] = frozenset({"refused", "failed"})
# Limit (Fleet): Time for which an update may wait for a prerequisite, a device or a board's `when`.
# Beyond: The gateway needs attention. The update continues to wait.
WAIT_S_MAX: Final = 48 * 3600
WINDOW_WAIT_S_MAX: Final = 8 * 86_400  # the same for a window, which opens at least once a week


class Wait(enum.StrEnum):
    """The cause of a wait. It is sent as a plain string, so that later releases can add causes."""

    SCHEDULE = "schedule"  # the start time, a turn, or a better hour for the download
    WINDOW = "window"
    PREREQUISITE = "prerequisite"  # another update, or a board that the configuration lacks
    CONDITION = "condition"  # a board's `when`
    DEVICE = "device"  # a device or another peer is down
    TRANSFER = "transfer"  # an image is being sent to a board
    LOCAL_CHANGE = "local change"  # `fleet: local_changes: wait`
    RECALLED = "recalled"  # the roll-out was rolled back before it started here
    OTHER = "other"


class BoardImage(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The firmware image of one board. An empty version or hash is unknown."""

    device: Short
    firmware: Name  # the name of the update
    version: Short = ""
    image: Short = ""  # the image's hash in hex


class SavedCopy(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A change on site that an update replaced. Paths are relative to the configuration folder."""

    id: Short
    file: Reason
    copy: Reason = ""  # empty for a credential, a symlink or a deleted file
    rollout: Count = 0
    saved_ms: Milliseconds = 0
    is_original: bool = False  # it preceded the fleet's first version, so it needs no attention

    @property
    def text(self) -> str:
        """A description for operators."""
        subject = f"the site's own {self.file}" if self.is_original else f"a change on site to {self.file}"
        saved = f"it is saved as {self.copy}" if self.copy else "there is no copy"
        return f"roll-out {self.rollout} replaced {subject}: {saved}"


class Installed(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The installed version of one kind and name. A version on probation is not listed until it is kept."""

    kind: Kind
    name: Name
    version: Name
    rollout: Count = 0  # 0 if it was not installed by a roll-out
    since_ms: Milliseconds = 0
    tree: Sha256 | None = None  # the installed tree, on which deltas can build
    is_drifted: bool = False  # a file or a board no longer matches it; `Condition.drift` has the details


class Update(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A gateway's progress with one roll-out."""

    rollout: Count
    phase: Phase
    reason: Reason = ""  # what the update is waiting for, or what went wrong
    since_ms: Milliseconds = 0
    attempt: Count = 0  # the attempt number of the permit or request; see `Permit`
    fetched_bytes: Count = 0
    total_bytes: Count = 0
    cause: Short = ""  # a `Wait`, in the phases `waiting` and `retrying`
    waiting_since_ms: Milliseconds = 0  # the start of the wait; unlike `since_ms`, retries do not reset it
    needs: tuple[Count, ...] = ()  # the roll-outs without which it does not pass its check
    # the installer has had this attempt, so the gateway keeps its slot in the stage
    is_tried: bool = False
    probation_s: Count = 0  # the length of a board's current probation, which can exceed `--watch`

    def is_wait_overdue(self, now_ms: int) -> bool:
        """Return whether the wait needs attention. `now_ms` is by the gateway's clock."""
        if self.cause == Wait.LOCAL_CHANGE:
            return True
        is_timed = self.cause not in {"", Wait.SCHEDULE, Wait.RECALLED}
        limit_s = WINDOW_WAIT_S_MAX if self.cause == Wait.WINDOW else WAIT_S_MAX
        return is_timed and 0 < self.waiting_since_ms <= now_ms - 1000 * limit_s


class ClusterPresence(msgspec.Struct, frozen=True, kw_only=True):
    """The state of the gateway's cluster, as the gateway sees it."""

    name: Short  # includes the site, to distinguish clusters with the same name
    away: tuple[int, ...] = ()  # numbers of the members that it cannot reach


class Report(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A gateway's complete state. A lost or duplicated report therefore does no harm."""

    gateway: Name
    group: Name
    site: Short = ""
    written_ms: Milliseconds = 0  # by the gateway's clock, which may be wrong
    # increases with each report, even across restarts; an older report from a USB stick is ignored
    serial: Count = 0
    machine: Short = ""
    python: Short = ""
    installed: tuple[Installed, ...] = ()
    updates: tuple[Update, ...] = ()
    cluster: ClusterPresence | None = None
    shares_at: Short = ""  # URL from which neighbours can download its pieces
    # an error unrelated to any one roll-out, such as an expired repository or a wrong clock
    trouble: Reason = ""
    condition: Condition | None = None  # None: unknown; older agents send none of the following fields
    run: Short = ""  # random, and new at each start of the agent: it distinguishes clones
    host: Short = ""  # identifies the machine to operators
    ask_s: Count = 0  # the usual interval between reports
    remote_support: bool | None = None  # whether the agent uploads logs and support files
    boards: tuple[BoardImage, ...] = ()  # the images that the boards run now
    saved_copies: tuple[SavedCopy, ...] = ()  # those that no operator has acknowledged

    @property
    def valid_s(self) -> int | None:
        """The age at which the next report is clearly overdue; None if the interval is unknown."""
        return 2 * self.ask_s + 60 if self.ask_s else None

    def rolled_back_to(self, update: Update, kind: Kind, name: str) -> str:
        """Return what runs after a failed update of this kind and name, such as `version 2`.

        Return an empty string unless its rollback is complete.
        """
        if update.phase != "failed" or ROLLBACK_FAILED in update.reason or ROLLING_BACK in update.reason:
            return ""
        version = next(
            (item.version for item in self.installed if (item.kind, item.name) == (kind, name)), ""
        )
        return f"version {version}" if version else "its previous state"


def saved_copies_version(copies: Iterable[SavedCopy]) -> str:
    """Return the version of the saved copies that an operator acknowledges."""
    return state_version([copy.id for copy in copies])


def too_old_release(installed: Iterable[Installed]) -> str | None:
    """Return the version of a gateway's release if it is too old."""
    return next(
        (part.version for part in installed if part.kind == "release" and is_too_old(part.version)), None
    )


def has_changed(last: Report | None, report: Report) -> bool:
    """Return whether a report differs from the last one in more than dates, byte counts and the condition."""

    def essentials(full: Report) -> Report:
        updates = tuple(
            replace(update, since_ms=0, fetched_bytes=0, total_bytes=0) for update in full.updates
        )
        return replace(full, written_ms=0, serial=0, updates=updates, condition=None, run="")

    return last is None or essentials(last) != essentials(report)


class Permit(msgspec.Struct, frozen=True, kw_only=True):
    """Permission for a gateway to start a roll-out. A higher `attempt` lets it retry one that has failed."""

    rollout: Count
    attempt: Count = 1


class Stop(msgspec.Struct, frozen=True, kw_only=True):
    """Why a roll-out was stopped, and when by the server's clock."""

    reason: Reason
    since_ms: Milliseconds


class Orders(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The server's response to a report.

    It is not signed, because it only schedules what signed plans allow.
    """

    # version of the repository's timestamp; a higher one than known means a new publication
    publication: Count = 0
    start: tuple[Permit, ...] = ()
    go_back: tuple[Count, ...] = ()  # roll-outs to roll back
    neighbours: tuple[Short, ...] = ()  # `shares_at` of all gateways of its site; empty means unchanged
    ask_again_s: Count = 0  # delay until the next poll; 0 for the normal interval
    turn_in_s: dict[Count, Count] = {}  # by roll-out: minimum time until its turn, so the download can wait
    # from `GroupPlan.fallbacks`, for a gateway that joined while a roll-out is not running
    fallbacks: tuple[Count, ...] = ()
    # roll-outs that were rolled back before it started them
    recalled: tuple[Count, ...] = ()
    upload: tuple[FileRequest, ...] = ()  # logs and support files that an administrator has requested
    stopped: tuple[Count, ...] = ()  # roll-outs that must not start together with a permitted one
    acknowledged: tuple[Short, ...] = ()  # the `id` of each reported `SavedCopy` that is acknowledged
    stops: dict[Count, Stop] = {}  # the stopped roll-outs that the gateway has not kept


def persistent_part(report: Report) -> tuple[Report, frozenset[str] | None]:
    """Return the part of a report that the server must persist when it changes: no dates and no counters."""
    updates = tuple([replace(update, fetched_bytes=0) for update in report.updates])
    bare = replace(report, written_ms=0, serial=0, updates=updates, condition=None, run="")
    return bare, problem_types(report.condition)
