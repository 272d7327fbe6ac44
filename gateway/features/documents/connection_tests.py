"""The sources and destinations that the console can test. See `Feature.connections`."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.api.connections.entries import driver_tester
from gateway.config.document_models import PATIENTS, UPLINK, DocumentsSpec
from gateway.config.site import Site
from gateway.core.contracts.connection_test import Connection


def connections(site: Site) -> Iterator[Connection]:
    """Yield each source and destination that has a driver."""
    documents = site.section(DocumentsSpec)
    if documents is None:
        return
    for kind, specs in (("source", documents.sources), ("destination", documents.destinations)):
        for name, spec in specs.items():
            if spec.driver not in {UPLINK, PATIENTS}:
                yield Connection(
                    path=("documents", f"{kind}s", name),
                    kind=kind,
                    name=name,
                    model=spec.model,
                    tester=driver_tester(spec.driver, spec.model),
                    is_on_demand=kind == "destination",
                )
