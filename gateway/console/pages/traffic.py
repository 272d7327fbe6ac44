"""The Traffic page: every connection in a table, and the account of each receiver."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec

from gateway.console.page import PageRequest
from gateway.console.site_parts import input_parts, output_parts, worst_first
from gateway.core.health.accounting import DropReason


class TrafficQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The group of the Overview that the page is limited to."""

    kind: Annotated[str, msgspec.Meta(max_length=200)] = ""
    protocol: Annotated[str, msgspec.Meta(max_length=200)] = ""


async def show_traffic(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Traffic page."""
    query, status = request.fields(TrafficQuery), await request.glance("/status")
    return {
        "query": query,
        "parts": worst_first(
            part
            for part in (*input_parts(status), *output_parts(status))
            if query.kind in {"", part.kind} and query.protocol in {"", part.protocol}
        ),
        "bridges": status.get("bridges", ()),
        "receivers": status.get("receivers", ()),
        "drop_reasons": {reason.value: reason.description for reason in DropReason},
    }
