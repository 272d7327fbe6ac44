"""Compiles the maps of routes, so that their errors are reported before the start, and describes edits."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site
from gateway.core.errors import ConfigError
from gateway.core.formatting import format_count
from gateway.pipeline.plan.planners import Planner


def _map_errors(site: Site) -> Iterator[str]:
    documents = site.section(DocumentsSpec)
    if documents is None or not documents.maps:
        return
    from gateway.pipeline.plan.documents import document_translator  # imported only for sites with maps

    for document_map in documents.maps.values():
        if document_map.root is None:  # already checked
            continue
        try:
            document_translator(document_map, gateway=documents.gateway, site=documents.site)
        except ConfigError as error:
            yield from str(error).splitlines()


def edit_lines(site: Site) -> Iterator[str]:
    """Yield a line for each route with an edit, for `gateway plan`."""
    documents = site.section(DocumentsSpec)
    if documents is None:
        return
    for number, route in enumerate(documents.routes, 1):
        if route.edit:
            tables = dict.fromkeys(
                f"{lookup.table} with {format_count(len(documents.tables[lookup.columns]), 'row')}"
                for step in route.edit
                for lookup in (step.lookup or {}).values()
            )
            sources = ", ".join(route.carried_sources(documents.sources)) or "no source"
            steps = format_count(len(route.edit), "edit step")
            yield f"route {number} from {sources} to {', '.join(route.to)}: {', '.join([steps, *tables])}"


PLANNER: Final = Planner(errors=_map_errors)
