"""The settings and peers of sources and destinations. See `Feature.probes`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.change.component_settings import ComponentSettings, digest_of, probed_settings
from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site
from gateway.core.clock import Clock


def ends(site: Site, _state: Path, _clock: Clock) -> Iterator[tuple[str, ComponentSettings]]:
    """Yield the component ID and settings of each source and destination."""
    documents = site.section(DocumentsSpec)
    if documents is None:
        return
    for name, source in documents.sources.items():
        yield f"source/{name}", ComponentSettings(digest_of(dict(source.model), source.files), source.driver)
    for name, spec in documents.destinations.items():
        routes = [dict(route) for route in documents.routes if name in route.to]
        digest, target = digest_of(dict(spec.model), spec.files, routes), spec.model.probe_target()
        settings = (
            ComponentSettings(digest, spec.driver)
            if target is None
            else probed_settings(digest, spec.driver, target)
        )
        yield f"destination/{name}", settings
