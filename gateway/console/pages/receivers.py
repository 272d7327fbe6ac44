"""The page of one uplink and the page of one server."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode

from gateway.api.request import ApiError
from gateway.console.page import PageRequest
from gateway.console.pages.devices import ROWS_MAX, ListQuery
from gateway.core.formatting import format_count
from gateway.core.health.accounting import DropReason, ReceiverKind


async def show_uplink(request: PageRequest) -> dict[str, Any]:
    """Return the template values for an uplink's page. A removed uplink has one while it has messages."""
    name, query = request.request.path_params["uplink"], request.fields(ListQuery)
    status = await request.read("/status")
    uplink = next((uplink for uplink in status["uplinks"] if uplink["name"] == name), None)
    topics = [
        topic for topic in (await request.read("/uplinks/refused"))["topics"] if topic["uplink"] == name
    ]
    values = _receiver_values(status, name, "uplink", ReceiverKind.RULE)
    if uplink is None and not topics and not values["accounts"]:
        raise ApiError(404, f"there is no uplink {name}")
    return {
        **values,
        "uplink": uplink,
        "details": await request.fill("uplink-details") if uplink else (),
        "other_uplinks": [other["name"] for other in status["uplinks"] if other is not uplink],
        "topics": [
            {**topic, "fill": _dialog_fields([topic], id=topic["topic"], topic=topic["topic"])}
            for topic in topics[query.first : query.first + ROWS_MAX]
        ],
        "all_topics": _dialog_fields(topics),
        "paging": query.pages(len(topics)),
    }


def _dialog_fields(topics: list[dict[str, Any]], **others: str) -> dict[str, Any]:
    """Return what a dialog shows of rejected messages, and sends back so that it acts only on these."""
    shown = [{key: topic[key] for key in ("topic", "messages", "since")} for topic in topics]
    amount = format_count(sum(topic["messages"] for topic in topics), "message")
    return {"amount": amount, "shown": json.dumps(shown), **others}


async def show_server(request: PageRequest) -> dict[str, Any]:
    """Return the template values for a server's page. A refresh leaves out the address table."""
    name, query = request.request.path_params["server"], request.fields(ListQuery)
    status, path = await request.read("/status"), f"/servers/{quote(name, safe='')}"
    server = next((server for server in status["servers"] if server["name"] == name), None)
    if server is None:
        raise ApiError(404, f"there is no server {name}")
    fields = urlencode({"find": query.find, "offset": query.first, "limit": ROWS_MAX})
    table = None if query.part else await request.read(f"{path}/addresses", query=fields)
    is_engineer = request.visitor.may("engineer")
    certificates = (await request.glance("/certificates"))["certificates"] if is_engineer else []
    return {
        **_receiver_values(status, name, "server", ReceiverKind.SERVER),
        "server": server,
        "access": await request.read(f"{path}/clients") if is_engineer else None,
        "rejected_certificates": sum(
            item["link"] == name and item["use"] == "rejected" for item in certificates
        ),
        "table": table,
        "query": query,
        "paging": query.pages(0 if table is None else table["total"]),
    }


def _receiver_values(
    status: Mapping[str, Any], name: str, component: str, kind: ReceiverKind
) -> dict[str, Any]:
    """Return the health, the accounts and the data losses of an uplink or a server."""

    def select(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
        # A receiver is named after its uplink or server, followed by a space and its rule or client group.
        return [
            {**row, "name": row["name"].partition(" ")[2]}
            for row in rows
            if row["kind"] == kind.value and row["name"].partition(" ")[0] == name
        ]

    return {
        "name": name,
        "health": next((item for item in status["components"] if item["id"] == f"{component}/{name}"), None),
        "accounts": select(status["receivers"]),
        "losses": select(status["losses"]),
        "drop_reasons": {reason.value: reason.description for reason in DropReason},
    }
