"""The key of tags whose device reports the intermediate state of a switch as an event."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

from pydantic import Field

from gateway.config.tag import Tag
from gateway.config.values import Duration
from gateway.core.errors import Problem
from gateway.core.values.point_kind import PointKind


class SwitchgearTag(Tag):
    """A tag that can be a double point. Its driver must report it only in batches of events."""

    suppress_intermediate_ns: Annotated[int, Duration("0s", "10m")] = Field(
        "0s",
        validate_default=True,
        alias="suppress_intermediate",
        description="For a double point: how long the intermediate state is not reported, so that a moving "
        "switch shows its last position. A switch that stays there longer is reported, with the time at "
        "which it left.",
    )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.suppress_intermediate_ns and self.device_traits().kind is not PointKind.DOUBLE:
            found = "suppress_intermediate on a tag that has no intermediate state"
            yield Problem(("suppress_intermediate",), found, "a double point, or no suppress_intermediate")
