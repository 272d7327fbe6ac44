"""The pages of the cluster's members, and of the applications that use its store."""

from __future__ import annotations

from typing import Any, Final

from gateway.console.page import Page, PageRequest, SystemEntry


async def _has_cluster(request: PageRequest) -> bool:
    return bool((await request.glance("/status")).get("cluster"))


async def show_cluster(request: PageRequest) -> dict[str, Any]:
    """Return the members and the leader."""
    status = await request.read("/status")
    return {"cluster": status.get("cluster"), "may_act": request.visitor.may("engineer")}


async def show_applications(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    applications = await asked.read("/applications")
    return {"applications": [{**one, "fields": _fields_of(one)} for one in applications]}


def _fields_of(one: dict[str, Any]) -> dict[str, Any]:
    """What the form shows for a change."""
    return {
        "id": one["id"],
        "may": "\n".join(one["may"]),
        "until_ms": one["until_ms"] or "",
        "stored_bytes_max": one["stored_bytes_max"] / 1e6 or "",
        "calls_per_s": one["calls_per_s"] or "",
    }


PAGES: Final = (
    Page(
        path="/system/cluster",
        template="cluster.html",
        show=show_cluster,
        system=SystemEntry("Cluster", "who takes part, who leads", _has_cluster),
        order=10,
        scripts=("cluster.js",),
    ),
    Page(
        path="/system/applications",
        template="applications.html",
        show=show_applications,
        role="administrator",
        system=SystemEntry(
            "Applications", "programs that use the site's store, and what each may do", _has_cluster
        ),
        order=75,
        scripts=("forms.js",),
    ),
)
