"""Store resources in the gateway's FHIR server and search for them."""

from __future__ import annotations

import asyncio
from pathlib import Path

from drivers.fhir.config import FhirDestination
from drivers.fhir.definitions.resource import read_json
from drivers.fhir.rest.destinations import make_destination
from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore
from tests.drivers.fhir.rest.fhir_servers import outgoing


def store_documents(
    folder: Path, *resources: object, numbers: str = ""
) -> tuple[list[str | None], ResourceStore]:
    async def work() -> list[str | None]:
        client = make_destination(FhirDestination.model_validate({"driver": "fhir", "serve": True}))
        client.set_state_dir(folder)
        try:
            documents = zip(resources, numbers or range(len(resources)), strict=True)
            return [await client.send(outgoing(resource, int(number))) for resource, number in documents]
        finally:
            client.close()

    return asyncio.run(work()), ResourceStore(folder / "fhir")


def search_resources(store: ResourceStore, type_: str, query: str = "") -> list[dict]:
    page = store.search(read_query(type_, query, is_lenient=False))
    return [read_json(stored.content) for stored in page.resources]
