"""The Connections page: the links, uplinks, recipients and other collections of an engineer's draft."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlencode

from gateway.api.request import ApiError
from gateway.console.page import PageRequest
from gateway.console.pages.devices import ROWS_MAX, ListQuery
from gateway.core.health.attention import describe_state


async def show_connections(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Connections page."""
    query = request.fields(ListQuery)
    fields = {"kind": query.kind, "offset": query.first, "limit": ROWS_MAX, "q": query.find}
    try:
        listings, failure = await request.read("/config/collections", query=urlencode(fields)), ""
    except ApiError as error:
        if error.problem.status not in {403, 409, 422}:
            raise
        listings, failure = [], str(error)
    filled = {listing["collection"]["kind"] for listing in listings if listing["total"]}
    shown, offered = [], []
    for listing in listings:
        collection = listing["collection"]
        if listing["total"] or query.kind or (collection["is_prominent"] and not query.find):
            shown.append({**listing, "paging": query.pages(listing["total"])})
        elif not query.find and (not collection["parent"] or collection["parent"] in filled):
            offered.append(collection)
    components = (await request.glance("/status"))["components"]
    return {
        "listings": shown,
        "offered": offered,
        "states": {(component["kind"], component["name"]): component for component in components},
        "describe_state": describe_state,
        "query": query,
        "current": query.pages(0)["current"],
        "failure": failure,
    }
