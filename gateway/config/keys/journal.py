"""Configuration models for the journal and its history."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.keys.publish import Patterns, Report
from gateway.config.model import Model, defaults
from gateway.config.values import Duration, Percent, Size, Text, duration_text
from gateway.core.errors import Problem

YEARS_NS: Final = 1100 * 86_400 * 10**9  # `keep_aggregates` of a new site: a little over three years


class HistorySection(Model):
    """Which values are retained after delivery, and for how long."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("keep", "keep_aggregates", "max", "match"),
        labels={"keep": "Keep for", "keep_aggregates": "Keep hourly figures for", "max": "Maximum size"},
    )

    match: Patterns = Field(
        ("*/*",),
        description="Patterns of device/tag, as in `publish`, that select the tags to record in the history.",
    )
    keep_ns: Annotated[int, Duration("1m")] = Field(
        "30d",
        validate_default=True,
        alias="keep",
        description="How long values are kept. Only time during which the gateway is running counts.",
    )
    aggregates_keep_ns: Annotated[int, Duration("1m")] | None = Field(
        None,
        alias="keep_aggregates",
        description="How long hourly aggregates are kept, if longer than the values. Default: as long as the "
        "values.",
    )
    compact: bool = Field(
        True,
        description="Whether delivered values are rewritten by tag, which saves space and makes trends "
        "fast. Version 0.2.0 cannot read rewritten values.",
    )
    # Limit (Journal): Size of the journal, including its history.
    # Beyond: The oldest history is deleted. Undelivered values have priority.
    # Key: `max` of `history`
    max_bytes: Annotated[int, Size("10MB")] = Field(
        "4GB",
        validate_default=True,
        alias="max",
        description="Maximum size of the journal, including its history. Undelivered values have priority.",
    )
    report: Report = Field(
        default_factory=defaults(Report),
        description="Which values are recorded. Values that a `publish` rule already records are not "
        "stored twice.",
    )

    def problems(self) -> Iterable[Problem]:
        yield from (Problem(("report", *p.path), p.found, p.expected) for p in self.report.problems())
        if self.aggregates_keep_ns is not None:
            found = duration_text(self.aggregates_keep_ns)
            if not self.compact:
                yield Problem(("keep_aggregates",), f"{found} with compact: false", "only one of the two")
            elif self.aggregates_keep_ns < self.keep_ns:
                yield Problem(("keep_aggregates",), found, f"at least keep, {duration_text(self.keep_ns)}")


class JournalSection(Model):
    """The journal, which stores accepted values until they are delivered."""

    directory: Text | None = Field(
        None,
        min_length=1,
        description="Directory of the journal. Default: the state directory of the service, else ./state.",
    )
    commit_ns: Annotated[int, Duration("1ms", "10s")] = Field(
        "100ms", validate_default=True, alias="commit",
        description="Maximum time that a value waits before it is written to disk in a group commit.",
    )  # fmt: skip
    commit_bytes: Annotated[int, Size("4KB", "64MB")] = Field(
        "1MB", validate_default=True, alias="commit_size",
        description="When this many bytes are pending, they are written immediately, without waiting for "
        "`commit`.",
    )  # fmt: skip
    compression: Literal["zstd", "none"] = Field(
        "zstd",
        description="zstd: values that are written together are compressed to half their size or less; none: "
        "no compression. Both formats can always be read.",
    )
    max_bytes: Annotated[int, Size("10MB")] = Field(
        "2GB",
        validate_default=True,
        alias="max",
        description="Maximum size of the journal, including all buffers.",
    )
    spill_memory: Annotated[int, Size("1MB", "1GB")] = Field(
        "16MB", validate_default=True,
        description="Maximum memory for values of rules with `durability: spill`. Above this limit they are "
        "written to disk.",
    )  # fmt: skip
    alarm_share: Annotated[float, Percent()] = Field(
        "12.5%",
        validate_default=True,
        description="Share of `max` that is reserved for tags with `priority: alarm`, and for the status "
        "events of servers.",
    )
    unsynchronised: Literal["mark", "trust"] = Field(
        "mark",
        description="How to treat timestamps taken before the system clock was synchronised. mark: messages "
        "flag them, and timestamps of values still in the journal are corrected later; trust: they are "
        "treated as correct, for sites without a time server. With trust, the gateway also sets the clocks "
        "of stations, and sends and accepts timestamped commands.",
    )
    on_failure: Literal["stop", "live_only"] = Field(
        "stop",
        description="What to do if the disk cannot be written: stop, or deliver live values without "
        "storing them.",
    )
    audit_max_bytes: Annotated[int, Size("8MB", "1GB")] = Field(
        "8MB",
        validate_default=True,
        alias="audit_max",
        description="Size of each audit of commands: accepted, rejected, of bridges, and overrides. 8MB "
        "holds about 25,000 commands. It does not count towards `max`.",
    )
    in_memory: Literal["warn", "intended"] = Field(
        "warn",
        description="What to do if the state directory or the journal is in memory (tmpfs, or an overlay on "
        "it), so that a reboot loses it. warn: a warning and an alarm; intended: neither.",
    )
    history: HistorySection | None = Field(
        None, description="Which past values are kept for `gateway history`. Default: none."
    )

    def problems(self) -> Iterable[Problem]:
        if self.history is not None:
            history_problems = self.history.problems()
            yield from (Problem(("history", *p.path), p.found, p.expected) for p in history_problems)
