"""What a gateway tells the fleet server, and what the server answers."""

from __future__ import annotations

from typing import Annotated, Final, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from gateway.fleet.condition import Condition, problem_types
from gateway.fleet.diagnostics import FileRequest
from gateway.fleet.manifest import Count, Kind, Name, Sha256

REPORT_BYTES_MAX: Final = 256_000
REASON_CHARACTERS_MAX: Final = 2000
NO_DISK_SPACE: Final = "there is no room for it"  # starts the reason of an update; the server matches it
Reason: TypeAlias = Annotated[str, msgspec.Meta(max_length=REASON_CHARACTERS_MAX)]
Milliseconds: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=10**14)]  # since 1970; any of them is a date
Short: TypeAlias = Annotated[str, msgspec.Meta(max_length=256)]

Phase: TypeAlias = Literal[
    "fetching",
    "waiting",  # for its window, a cheap line, or a member of its cluster
    "ready",  # it has everything, and would switch now
    "installing",  # verify, check, switch
    "watching",  # the new version runs on trial
    "kept",
    "retrying",  # it went back, but the version of before was no healthier: no failure
    "refused",  # nothing was changed
    "failed",  # it went back by itself
    "returned",  # it went back because a person said so
]
UNDER_WAY: Final[frozenset[Phase]] = frozenset({"installing", "watching"})
FAILURES: Final[frozenset[Phase]] = frozenset({"refused", "failed"})


class Installed(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a gateway runs of one kind and name. A version on trial is not listed until it is kept."""

    kind: Kind
    name: Name
    version: Name
    rollout: Count = 0  # 0: it did not come by a roll-out
    since_ms: Milliseconds = 0
    tree: Sha256 | None = None  # patches can build on it


class Update(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How far a gateway is with one roll-out."""

    rollout: Count
    phase: Phase
    reason: Reason = ""  # what it waits for, or what went wrong
    since_ms: Milliseconds = 0
    attempt: Count = 0  # of the permit or request that this is about; see `Permit`
    fetched_bytes: Count = 0
    total_bytes: Count = 0


class ClusterPresence(msgspec.Struct, frozen=True, kw_only=True):
    """The gateway's cluster, as it sees it."""

    name: Short  # with its site, so that two clusters of one name are told apart
    away: tuple[int, ...] = ()  # numbers of the members that it does not reach


class Report(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Always the whole state: a report that is lost or comes twice does no harm."""

    gateway: Name
    group: Name
    site: Short = ""
    written_ms: Milliseconds = 0  # by the gateway's clock, which may be wrong
    serial: Count = 0  # rises with each report, also over restarts: an older one from a stick is ignored
    machine: Short = ""
    python: Short = ""
    installed: tuple[Installed, ...] = ()
    updates: tuple[Update, ...] = ()
    cluster: ClusterPresence | None = None
    shares_at: Short = ""  # URL at which neighbours get its pieces
    trouble: Reason = ""  # not about one roll-out: an expired repository, a wrong clock
    condition: Condition | None = None  # None: unknown; older agents send none of the following fields
    run: Short = ""  # random, and new at each start of the agent: it distinguishes clones
    host: Short = ""  # names the machine for operators
    ask_s: Count = 0  # the usual interval between reports
    remote_support: bool | None = None  # whether the agent uploads logs and support files

    @property
    def valid_s(self) -> int | None:
        """The age at which the next report is clearly overdue; None if the interval is unknown."""
        return 2 * self.ask_s + 60 if self.ask_s else None


def has_news(last: Report | None, report: Report) -> bool:
    """Whether more has changed than dates, counts of bytes and the condition."""

    def gist(one: Report) -> Report:
        updates = tuple(replace(each, since_ms=0, fetched_bytes=0, total_bytes=0) for each in one.updates)
        return replace(one, written_ms=0, serial=0, updates=updates, condition=None, run="")

    return last is None or gist(last) != gist(report)


class Permit(msgspec.Struct, frozen=True, kw_only=True):
    """It is a gateway's turn. A higher attempt lets it try again what has failed."""

    rollout: Count
    attempt: Count = 1


class Orders(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The answer to a report. Not signed: it only times what signed plans allow."""

    publication: Count = 0  # version of the repository's timestamp: higher than the known one, there is news
    start: tuple[Permit, ...] = ()
    go_back: tuple[Count, ...] = ()  # roll-outs
    neighbours: tuple[Short, ...] = ()  # `shares_at` of all gateways of its site; empty: as told before
    ask_again_s: Count = 0  # 0: at the usual time
    turn_in_s: dict[Count, Count] = {}  # by roll-out: its turn comes no sooner, so fetching can wait
    fallbacks: tuple[Count, ...] = ()  # of `GroupPlan.fallbacks`: it joined while a roll-out is not running
    recalled: tuple[Count, ...] = ()  # roll-outs that were sent back before it began: nothing waits for them
    upload: tuple[FileRequest, ...] = ()  # logs and support files that an administrator has requested


def lasting_part(report: Report) -> tuple[Report, frozenset[str] | None]:
    """Return what the server must persist when it changes: no dates and no counters."""
    updates = tuple([replace(update, fetched_bytes=0) for update in report.updates])
    bare = replace(report, written_ms=0, serial=0, updates=updates, condition=None, run="")
    return bare, problem_types(report.condition)
