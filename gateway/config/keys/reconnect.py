"""Reconnection backoff settings, common to all drivers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

from pydantic import Field

from gateway.config.model import Model
from gateway.config.values import Duration, duration_text
from gateway.core.errors import Problem


class Reconnect(Model):
    """Delays between connection attempts. They increase, with some jitter."""

    min_ns: Annotated[int, Duration("10ms", "1h")] = Field(
        "1s", validate_default=True, alias="min", description="Initial delay before reconnecting."
    )
    max_ns: Annotated[int, Duration("10ms", "1d")] = Field(
        "5s",
        validate_default=True,
        alias="max",
        description="Maximum delay before reconnecting. Unless it is set, the delay after a rejected login "
        "grows to a minute, and a higher `min` applies.",
    )

    @property
    def has_max(self) -> bool:
        """Whether the user has set `max`."""
        return "max_ns" in self.model_fields_set

    def problems(self) -> Iterable[Problem]:
        if self.has_max and self.min_ns > self.max_ns:
            problem = f"min {duration_text(self.min_ns)} above max {duration_text(self.max_ns)}"
            yield Problem(("reconnect",), problem, "min at or below max")
