"""Documents that pass through: queues, and one document. A script loads the list."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.console.page import Page, PageRequest

OUTCOMES: Final = {
    "waiting": "waiting",
    "delivered": "delivered",
    "refused": "set aside",
    "deleted": "given up",
}
AUDIT_WORDS: Final = {  # of the audit, where its word alone says too little
    "show": "content read",
    "replay": "sent again",
    "retry": "tried again",
    "aside": "set aside",
    "delete": "given up",
    "forget": "given up",
}
SPANS: Final = {"": "any time", "-1h": "the last hour", "-24h": "the last day", "-7d": "the last week"}


async def show_documents(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    queues = await asked.glance("/documents/queues")
    return {
        "sources": queues["sources"],
        "destinations": [{**one, "level": _level(one)} for one in queues["destinations"]],
        "used": queues["size_bytes"],
        "limit": queues["limit_bytes"],
        "outcomes": OUTCOMES,
        "spans": SPANS,
        "may_act": asked.visitor.may("operator"),
        "may_delete": asked.visitor.may("engineer"),
    }


def _level(queue: Mapping[str, Any]) -> str:
    if queue["state"] == "waiting" and queue["waiting"]:
        return "bad"
    return "uncertain" if queue["state"] in {"held", "removed"} or queue["refused"] else "good"


async def show_document(asked: PageRequest) -> dict[str, Any]:
    """One document, without its content."""
    parameters = asked.request.path_params
    identity = f"{parameters['epoch']}/{parameters['number']}"
    sees_history = asked.visitor.may("engineer")
    found = await asked.read(f"/documents/{identity}")
    queues = await asked.glance("/documents/queues")
    history = await asked.read(f"/documents/{identity}/history") if sees_history else {"events": []}
    return {
        "document": found,
        "outcomes": OUTCOMES,
        "deeds": AUDIT_WORDS,
        "others": list(_others(found, queues["destinations"])),
        "events": history["events"],
        "sees_history": sees_history,
        "may_act": asked.visitor.may("operator"),
    }


def _others(document: Mapping[str, Any], destinations: list[dict[str, Any]]) -> Iterator[str]:
    """Who could get it too."""
    for one in destinations:
        if one["name"] not in document["outcomes"] and one["state"] != "removed":
            yield one["name"]


PAGES: Final = (
    Page(
        path="/documents",
        template="documents.html",
        show=show_documents,
        menu="Documents",
        section="documents",
        order=40,
        scripts=("documents.js",),
    ),
    Page(
        path="/documents/{epoch}/{number}",
        template="document.html",
        show=show_document,
        scripts=("document.js",),
    ),
)
