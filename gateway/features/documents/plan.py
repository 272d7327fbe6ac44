"""Compiles the maps that routes refer to, so that their errors are reported before anything starts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site
from gateway.core.errors import ConfigError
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


PLANNER: Final = Planner(errors=_map_errors)
