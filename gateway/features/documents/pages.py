"""Console pages for the document queues and for a single document. A script loads the document list."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.console.page import Page, PageRequest

OUTCOMES: Final = {
    "waiting": "waiting",
    "delivered": "delivered",
    "ignored": "no effect",
    "refused": "dead-lettered",
    "missed": "missed",
    "deleted": "discarded",
}
AUDIT_LABELS: Final = {  # display texts for audit actions whose names are not self-explanatory
    "show": "content read",
    "responses": "responses read",
    "search": "found by a search",
    "correct": "corrected copy sent",
    "replay": "resent",
    "retry": "retried",
    "aside": "dead-lettered",
    "delete": "discarded",
    "forget": "discarded",
    "dismiss": "discarded",
}
SPANS: Final = {"": "any time", "-1h": "the last hour", "-24h": "the last day", "-7d": "the last week"}


async def show_documents(page: PageRequest) -> dict[str, Any]:
    """Return the template context of the Documents page."""
    queues = await page.read("/documents/queues")  # not shared, because a rejected dialog refills from it
    return {
        "sources": queues["sources"],
        "destinations": [
            {**destination, "level": _level(destination)} for destination in queues["destinations"]
        ],
        "as_of": queues.get("as_of", ""),
        "used": queues["size_bytes"],
        "limit": queues["limit_bytes"],
        "outcomes": OUTCOMES,
        "types": sorted({source["type"] for source in queues["sources"]}),
        "spans": SPANS,
        "may_act": page.visitor.may("operator"),
        "may_delete": page.visitor.may("engineer"),
    }


def _level(queue: Mapping[str, Any]) -> str:
    if (queue["state"] == "waiting" and queue["waiting"]) or queue["missed_expired"]:
        return "bad"
    return (
        "uncertain"
        if queue["state"] in {"held", "removed"} or queue["refused"] or queue["missed"]
        else "good"
    )


async def show_document(page: PageRequest) -> dict[str, Any]:
    """Return the template context of a document's page, without the document's content."""
    parameters = page.request.path_params
    identity = f"{parameters['epoch']}/{parameters['number']}"
    sees_history = page.visitor.may("engineer")
    document = await page.read(f"/documents/{identity}")
    queues = await page.glance("/documents/queues")
    history = await page.read(f"/documents/{identity}/history") if sees_history else {"events": []}
    return {
        "document": document,
        "outcomes": OUTCOMES,
        "action_labels": AUDIT_LABELS,
        "others": list(_other_destinations(document, queues["destinations"])),
        "correctable": _correctable(document, queues["destinations"]),
        "events": history["events"],
        "sees_history": sees_history,
        "may_act": page.visitor.may("operator"),
    }


def _correctable(document: Mapping[str, Any], destinations: list[dict[str, Any]]) -> list[str]:
    """Return the destinations for a corrected copy, starting with those that rejected the document."""
    states = {name: outcome["state"] for name, outcome in document["outcomes"].items()}
    names = [destination["name"] for destination in destinations if destination["state"] != "removed"]
    ranks = {"refused": 0, "deleted": 1, None: 3}  # a correction deletes the dead letter
    return sorted(names, key=lambda name: ranks.get(states.get(name), 2))


def _other_destinations(document: Mapping[str, Any], destinations: list[dict[str, Any]]) -> Iterator[str]:
    """Yield the configured destinations that the document was not routed to."""
    for destination in destinations:
        if destination["name"] not in document["outcomes"] and destination["state"] != "removed":
            yield destination["name"]


PAGES: Final = (
    Page(
        path="/documents",
        template="documents.html",
        show=show_documents,
        menu="Documents",
        icon="document",
        section="documents",
        order=40,
        scripts=("documents.js",),
    ),
    Page(
        path="/documents/{epoch}/{number}",
        template="document.html",
        show=show_document,
        scripts=("document.js", "document-correction.js", "document-study.js"),
    ),
)
