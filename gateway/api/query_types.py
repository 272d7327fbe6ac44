"""Query parameter types shared by the gateway and the console.

The console must not import configuration modules.
"""

from __future__ import annotations

from typing import Annotated

import msgspec


def about(text: str) -> msgspec.Meta:
    """Return an annotation with a field's description for the API documentation."""
    return msgspec.Meta(description=text)


class HistoryRowsQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Query parameters for history rows: the tags, the time range and the aggregation."""

    tag: Annotated[list[str], about("Patterns of device/tag, such as `pump-*/*`.")]
    begin: Annotated[str, about("Start time: `-2h`, or an RFC 3339 timestamp.")] = msgspec.field(
        default="-1h", name="from"
    )
    end: Annotated[str, about("End time, in the same format as `from`.")] = msgspec.field(
        default="now", name="to"
    )
    every: Annotated[
        str, about("Aggregation period: `5m`, `day`, `week`, `month`, `year`. Default: individual values.")
    ] = ""
    offset: Annotated[str, about("Shifts the start of the periods by this much in local time: `6h`.")] = ""
    zone: Annotated[str, about("Time zone of the periods. Default: the gateway's.")] = ""
    more: Annotated[
        str, about("Additional aggregate functions for each period. See docs/operate/history.md.")
    ] = msgspec.field(default="", name="with")
    limit: Annotated[int, about("Maximum number of rows per response.")] = 1000
    after: Annotated[str, about("Pagination cursor: the `after` value of the previous page.")] = ""
