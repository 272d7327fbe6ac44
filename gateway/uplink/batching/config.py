"""The configuration keys that all batching uplinks share."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Final

from pydantic import Field

from gateway.config.keys.slow_lines import Budget, Traffic, traffic_problems
from gateway.config.model import Model, defaults
from gateway.config.models import UplinkModel
from gateway.config.values import Duration, Size, duration_text
from gateway.core.clock import NS_PER_S
from gateway.core.errors import Problem
from gateway.uplink.backoff import Backoff

RULE_KEYS: Final = frozenset(
    {"match", "where", "uplink", "rename", "report", "buffer", "traffic", "on_slow_line"}
)
"""The keys of a publish rule that every batching uplink supports."""

FORMAT_KEYS: Final = frozenset(
    {"format", "template", "binary", "base_name", "measurement", "tags", "nest", "fields", "time"}
)
"""The keys of a publish rule that define its payloads."""


class Batching(Model):
    """The size and frequency of requests."""

    # Limit (Databases and HTTP): Values in one request of a database, HTTP or Kafka uplink (`batch: values`).
    # Beyond: Further values go into the next request. By default, a request to InfluxDB can grow eightfold.
    values: int = Field(
        10_000,
        ge=1,
        le=100_000,
        description="Number of values at which a batch is sent. A scan is not divided.",
    )
    size_bytes: Annotated[int, Size("1kB", "64MB")] = Field(
        "1MB",
        validate_default=True,
        alias="size",
        description="Size at which a batch is sent, before compression.",
    )
    every_ns: Annotated[int, Duration(high="10s")] = Field(
        "500ms",
        validate_default=True,
        alias="every",
        description="Minimum interval between two batches that are not full. Alarms are sent at once.",
    )


class BatchingModel(UplinkModel):
    """An uplink that sends batches. Subclasses add `kind`, the address and the credentials."""

    takes_commands = False
    has_exclusive_topics = False
    alarm_topic = "alarms"

    batch: Batching = Field(default_factory=defaults(Batching), description="Size and frequency of requests.")
    timeout_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "20s",
        validate_default=True,
        alias="timeout",
        description="Timeout for connecting, and for the response to a batch.",
    )
    backoff: Backoff = Field(default_factory=defaults(Backoff), description="Delays between attempts.")
    traffic: Traffic = Field(
        default_factory=dict,
        description="Traffic classes and their shares of the line, in bytes: `{process: 80%, bulk: "
        "20%}`. Each rule can name its class; rules without one share the rest. See slow-lines.md.",
    )
    budget: Budget | None = Field(
        None, description="Data volume that the uplink may use: `{month: 500MB}`. See slow-lines.md."
    )

    @property
    def shares(self) -> Mapping[str, float]:
        return self.traffic

    @property
    def data_budget(self) -> Budget | None:
        return self.budget

    @property
    def batch_interval_s(self) -> float:
        return self.batch.every_ns / NS_PER_S

    @property
    def batch_scale_max(self) -> int:
        """The factor by which a batch may exceed `batch` while values wait for a slow confirmation."""
        return 1

    def rule_keys(self, section: str) -> frozenset[str]:  # noqa: ARG002 - there are no command rules
        return RULE_KEYS

    def problems(self) -> Iterable[Problem]:
        if self.backoff.min_ns > self.backoff.max_ns:
            found = f"min {duration_text(self.backoff.min_ns)} above max {duration_text(self.backoff.max_ns)}"
            yield Problem(("backoff",), found, "min at or below max")
        yield from traffic_problems(self.traffic, self.budget)
        for problem in () if self.budget is None else self.budget.problems():
            yield Problem(("budget", *problem.path), problem.found, problem.expected)
