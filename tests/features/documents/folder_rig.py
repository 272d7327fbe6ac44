"""Runs the documents service between two real folders, with routes that a test can reload."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.supervisor import Supervisor
from gateway.config.document_models import DocumentsSpec
from gateway.config.load import load
from gateway.disk.filesystem import RealFileSystem
from gateway.features.documents.api import DocumentRequest
from gateway.features.documents.service import Documents
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.config.kinds import kinds
from tests.support.timeouts import scaled_timeout

ADT = b"MSH|^~\\&|WARD||OLD||20260101||ADT^A01|1|P|2.5\rPID|1||7\r"


def route(text=None, **keys):
    """Return a route to lab, whose edit sets MSH-5 to `text`."""
    return {"to": "lab", **keys, **({} if text is None else {"edit": [{"set": {"MSH-5": text}}]})}


class FolderRig:
    """The documents service with folders as source and destination."""

    def __init__(self, folder, supervisor):
        self.folder = folder
        self.documents = Documents(
            journal=folder / "journal", state=folder, filesystem=RealFileSystem(), clock=SystemClock(),
            supervisor=supervisor, run_in_thread=asyncio.to_thread, types=DocumentKinds(), publish=None,
        )  # fmt: skip
        self.source = "ward"
        self.destination = {"driver": "folder", "path": str(folder / "out")}
        self.others = {}  # further destinations

    def spec(self, routes, **options):
        for name in ("in", "out"):
            (self.folder / name).mkdir(exist_ok=True)
        section = {
            "sources": {self.source: {"driver": "folder", "path": str(self.folder / "in"), "type": "hl7v2"}},
            "destinations": {"lab": self.destination, **self.others},
            "routes": routes,
        }
        file = self.folder / "gateway.yaml"
        file.write_text(json.dumps({"version": 1, "gateway": {"name": "gw"}, "documents": section}))
        return load(file, kinds(), **options).section(DocumentsSpec)

    async def reload(self, *routes):
        await self.documents.reload(self.spec(routes))

    async def accept(self, *messages):
        for message in messages:
            await self.documents.intake_of(self.source).accept(message)

    async def do(self, action, **keys):
        await self.documents.documents_source().execute(
            DocumentRequest(action=action, destination="lab", by="test", why="test", **keys)
        )

    async def sent(self):
        """Wait until the queue is empty, and take the files from the destination's folder."""
        while self.documents.status().destinations[0].waiting:  # noqa: ASYNC110 - test code
            await asyncio.sleep(0.002)
        files = [path for path in (self.folder / "out").iterdir() if path.is_file()]
        contents = sorted(path.read_bytes() for path in files)
        for path in files:
            path.unlink()
        return contents

    async def records(self):
        return await asyncio.to_thread(list, self.documents._service.documents())

    async def reason(self):
        """Return the reason of the only dead letter, and check that nothing was sent."""
        assert await self.sent() == []
        assert self.documents.status().destinations[0].refused == 1
        await self.do("release")  # returns when the dead letter is on disk
        return (await self.records())[-1].note


def run(folder, routes, scenario):
    @asynccontextmanager
    async def running():
        async with asyncio.timeout(scaled_timeout(30)), Supervisor() as supervisor:
            site = FolderRig(folder, supervisor)
            await site.documents.start(site.spec(routes))
            try:
                yield site
            finally:
                await site.documents.stop()

    async def main():
        async with running() as site:
            await scenario(site)

    asyncio.run(main())
