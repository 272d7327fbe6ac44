"""The condition of a gateway as its agent reports it, and the problems that follow from it. No I/O."""

from __future__ import annotations

from typing import Annotated, Final, Literal, TypeAlias

import msgspec

from gateway.core.formatting import duration, first_few, format_count, size
from gateway.disk.free_space import FREE_BYTES_MIN

LINES_MAX: Final = 10  # maximum number of findings, and of differences, in one report
LINE_CHARACTERS_MAX: Final = 300
BACKLOG_AGE_S_MAX: Final = 900
STARTUP_S: Final = 30  # until this uptime, tags may be bad because they have not been read yet

Amount: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
Lines: TypeAlias = Annotated[
    tuple[Annotated[str, msgspec.Meta(max_length=LINE_CHARACTERS_MAX)], ...],
    msgspec.Meta(max_length=LINES_MAX),
]
ProcessState: TypeAlias = Literal["running", "stopped", "unresponsive"]
HealthState: TypeAlias = Literal["ok", "degraded", "down"]


class Condition(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway's condition at the time of a report. Null means unknown."""

    process: ProcessState
    uptime_s: Amount | None = None
    health: HealthState | None = None  # down: `/healthz` returns 503
    findings: Lines = ()  # from the health model, worst first
    good_tags: Amount | None = None
    bad_tags: Amount | None = None
    tags: Amount | None = None
    backlog: Amount | None = None  # undelivered batches, documents, messages and events, over all queues
    backlog_bytes: Amount | None = None  # total of the queues that report a size
    # age of the oldest item whose age is known; also null without a backlog
    backlog_age_s: Amount | None = None
    free_bytes: Amount | None = None  # the lower of the free space on the state disk and on the journal disk
    drift: Lines | None = None  # differences from what the fleet sent

    def problems(self) -> dict[str, str]:
        """Return the reasons why the gateway needs attention, by their type."""
        problems: dict[str, str] = {}
        if self.process == "stopped":
            problems["stopped"] = "the gateway is not running"
        elif self.process == "unresponsive":
            problems["unresponsive"] = "the gateway does not respond to status requests"
        if self.health in {"degraded", "down"}:
            problems[self.health] = f"{self.health}: {first_few(self.findings, 2)}"
        if self.bad_tags and (self.uptime_s or 0) >= STARTUP_S:
            verb = "is" if self.bad_tags == 1 else "are"
            problems["tags"] = f"{self.bad_tags} of {format_count(self.tags or 0, 'tag')} {verb} bad"
        if self.backlog_age_s is not None and self.backlog_age_s >= BACKLOG_AGE_S_MAX:
            problems["backlog"] = f"the oldest undelivered data is {duration(self.backlog_age_s)} old"
        if self.free_bytes is not None and self.free_bytes < FREE_BYTES_MIN:
            problems["disk"] = f"only {size(self.free_bytes)} of disk space is free"
        if self.drift:
            problems["drift"] = f"differs from what was sent: {first_few(self.drift, 3)}"
        return problems


def problem_types(condition: Condition | None) -> frozenset[str] | None:
    """Return the part of a condition whose change justifies a report and a write. Counters do not."""
    return None if condition is None else frozenset(condition.problems())


def limit_lines(lines: list[str]) -> tuple[str, ...]:
    """Shorten texts so that they are valid `Lines`."""
    if len(lines) > LINES_MAX:
        lines = [*lines[: LINES_MAX - 1], f"and {len(lines) - LINES_MAX + 1} more"]
    return tuple(line.encode(errors="replace").decode()[:LINE_CHARACTERS_MAX] for line in lines)
