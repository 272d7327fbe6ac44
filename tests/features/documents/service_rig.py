"""Run the document service with a folder source."""

from __future__ import annotations

import asyncio
from pathlib import Path

from drivers.folder.config import FolderSource
from gateway.aio.clock import SystemClock
from gateway.config.document_models import EndpointSpec
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.endpoints import RunningSource
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.features.documents.site import SMALL


def service(directory: Path) -> DocumentService:
    return DocumentService(directory / "journal", clock=SystemClock(), settings=SMALL)


def source_of(service: DocumentService, *field_paths: str) -> RunningSource:
    settings = {"driver": "folder", "path": "/nowhere", "type": "hl7v2", "split": True}
    spec = EndpointSpec(name="ward", driver="folder", model=FolderSource.model_validate(settings))
    reader = FieldReader(DocumentKinds()["hl7v2"], field_paths)
    return RunningSource(spec, service, lambda: reader, DocumentTranslations({}))


def run(directory: Path, work, max_bytes: int = 1 << 20) -> None:
    async def main() -> None:
        service = DocumentService(directory, clock=SystemClock(), settings=SMALL)
        await service.start([Destination(name="lab", max_bytes=max_bytes)], [Route(to=("lab",))])
        try:
            await work(service)
        finally:
            await service.stop()

    asyncio.run(main())
