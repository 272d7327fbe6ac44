"""The tag key `time_zone`, for drivers whose devices store dates without a zone."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from gateway.config.models import TimeZone
from gateway.core.errors import Problem

TimeZoneKey = Annotated[
    TimeZone | None,
    Field(
        description="Time zone of a date that the device stores without one, such as `UTC` or "
        "`Europe/Berlin`. `native: true` needs it, and converts the date to UTC."
    ),
]


def time_zone_problem(zone: str | None, *, is_local_date: bool, is_native: bool) -> Problem | None:
    """Return a problem if `time_zone` is missing, or has no effect."""
    if zone is None:
        if is_local_date and is_native:
            expected = "time_zone: with the zone of the device's date, such as UTC or Europe/Berlin"
            return Problem(("native",), "native for a date without a zone", expected)
    elif not is_local_date:
        return Problem(("time_zone",), "time_zone on a tag that is not a local date", "no time_zone")
    elif not is_native:
        return Problem(("time_zone",), "time_zone without native", "native: true as well")
    return None
