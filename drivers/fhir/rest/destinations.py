"""Chooses between a remote FHIR server and the gateway's own, importing only the one that a site uses."""

from __future__ import annotations

from drivers.fhir.config import FhirDestination as FhirDestinationModel
from gateway.config.document_models import DestinationModel
from gateway.core.contracts.document_transport import DocumentDestination


def make_destination(model: DestinationModel) -> DocumentDestination:
    """Create the destination for a configuration model. See `MakeDestination`."""
    assert isinstance(model, FhirDestinationModel)
    if model.serve:
        from drivers.fhir.server.local_destination import LocalStoreDestination

        return LocalStoreDestination()
    from drivers.fhir.rest.destination import FhirDestination

    return FhirDestination(model)
