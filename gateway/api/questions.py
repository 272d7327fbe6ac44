"""Parameters that gateway and console both describe. The console loads nothing that reads a configuration."""

from __future__ import annotations

from typing import Annotated

import msgspec


def about(text: str) -> msgspec.Meta:
    """For who reads the description of the API."""
    return msgspec.Meta(description=text)


class HistoryRowsQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Of which tags, from when to when."""

    tag: Annotated[list[str], about("Patterns of device/tag, such as `pump-*/*`.")]
    begin: Annotated[str, about("`-2h`, or a time as RFC 3339.")] = msgspec.field(default="-1h", name="from")
    end: Annotated[str, about("As `from`.")] = msgspec.field(default="now", name="to")
    every: Annotated[
        str, about("Aggregates of spans: `5m`, `day`, `week`, `month`, `year`. Else each value.")
    ] = ""
    offset: Annotated[str, about("Starts the spans this much later in local time: `6h`.")] = ""
    zone: Annotated[str, about("Time zone of the spans. Default: the gateway's.")] = ""
    more: Annotated[str, about("Further functions over each: docs/history.md.")] = msgspec.field(
        default="", name="with"
    )
    limit: Annotated[int, about("Rows in one answer.")] = 1000
    after: Annotated[str, about("`after` of the page before.")] = ""
