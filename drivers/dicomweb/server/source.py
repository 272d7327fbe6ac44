"""The DICOMweb server as a document source."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

from drivers.dicom.index_updater import IndexUpdater
from drivers.dicomweb.config import DicomWebSource
from drivers.dicomweb.credentials import source_credentials
from drivers.dicomweb.jobs import Jobs
from drivers.dicomweb.scratch import Scratch
from drivers.dicomweb.server.holdings import Holdings
from drivers.dicomweb.server.requests import Requests
from drivers.dicomweb.server.retrieve import Retrieve
from drivers.dicomweb.server.store import Store
from gateway.aio.environment import current_environment
from gateway.aio.http.server_stream import ServerStream
from gateway.aio.server.listener import Connection, EvictionPolicy, Limits, Listener, Medium
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import SourceModel
from gateway.core.contracts.document_transport import AccessAudit, DocumentIntake, RandomAccessArchive
from gateway.core.errors import LinkError
from gateway.core.health.components import Component
from gateway.kit.credential_files import CredentialFiles

_log = logging.getLogger("gateway.documents")

RETRY_S: Final = 5.0


class DicomWebServer:
    """A `DocumentSource` that receives objects with STOW-RS, and serves QIDO-RS and WADO-RS."""

    def __init__(self, model: SourceModel) -> None:
        assert isinstance(model, DicomWebSource)
        self.listener: Listener | None = None
        self._model: Final = model
        self._state = Path("state")
        self._thread: Final = DetachedWorker("documents-dicomweb")
        self._index_thread: Final = DetachedWorker("documents-dicomweb-index")
        self._index: Final = IndexUpdater(self._index_thread)
        self._store: Store | None = None
        self._setup_error = ""

    @property
    def last_error(self) -> str:
        """Why no objects can arrive; empty if they can."""
        if self._setup_error or self.listener is None or self._store is None:
            return self._setup_error
        return self.listener.last_error or self._store.last_error

    @property
    def refused(self) -> int:
        """The number of objects that were rejected before they reached the intake."""
        return 0 if self._store is None else self._store.refused

    def set_state_dir(self, state: Path) -> None:
        """Set the directory for temporary files and the query index."""
        self._state = state

    def components(self, source: str) -> Iterator[Component]:
        """Yield the health component of the query index, if there is one."""
        if self._model.is_queried:
            yield self._index.component(source)

    async def run(self, intake: DocumentIntake) -> None:
        """Serve requests until cancelled."""
        assert isinstance(intake, RandomAccessArchive)
        assert isinstance(intake, AccessAudit)
        model, scratch = self._model, Scratch(self._state, self._thread)
        credentials = await self._prepare(scratch)
        holdings, jobs = Holdings(self._index, intake, intake), Jobs(scratch, f"source on {model.listen}")
        store = self._store = Store(
            intake,
            scratch,
            object_bytes_max=model.object_bytes_max,
            on_stored=self._index.wake,
            on_rejected=self._record_rejection,
        )
        requests = Requests(
            model,
            credentials.secrets,
            store=store,
            retrieve=Retrieve(holdings, scratch, jobs, self._record_rejection),
            holdings=holdings,
            scratch=scratch,
            port=self._port,
            on_rejected=self._record_rejection,
        )
        tasks = asyncio.TaskGroup()

        def accept(connection: Connection) -> ServerStream | str:
            if self.listener is None or self.listener.bound is None:
                return "the source is stopping"
            stream = ServerStream(connection, timeout_s=model.timeout_ns / 1e9)
            tasks.create_task(requests.serve(stream))
            return stream

        self.listener = Listener(
            "dicomweb",
            model.listen.host,
            model.listen.port,
            accept=accept,
            clock=current_environment().clock,
            over=Medium.TCP if credentials.tls is None else Medium.TLS,
            tls=credentials.tls,
            limits=Limits(
                connections_max=model.connections,
                peer_connections_max=model.connections_per_peer or 0,
                full=EvictionPolicy.DROP_IDLE,
                allow=tuple(model.allow),
            ),
        )
        try:
            async with tasks:
                if model.is_queried:
                    index_path = self._state / "dicomweb" / f"{model.listen.host}-{model.listen.port}.index"
                    tasks.create_task(self._index.run(index_path, intake))
                await self.listener.serve()
        finally:
            jobs.close()

    def close(self) -> None:
        """Stop the worker threads."""
        self._thread.close()
        self._index_thread.close()

    async def _prepare(self, scratch: Scratch) -> CredentialFiles:
        """Read the credentials and create the folder. The server never listens without its tokens or TLS."""
        while True:
            try:
                credentials = await self._thread.run(partial(source_credentials, self._model))
                await self._thread.run(scratch.prepare)
            except (LinkError, OSError) as error:
                if str(error) != self._setup_error:
                    _log.error("cannot start the DICOMweb server, retrying", extra={"reason": str(error)})
                self._setup_error = str(error)
                await asyncio.sleep(RETRY_S)
            else:
                self._setup_error = ""
                return credentials

    def _port(self) -> int:
        bound = None if self.listener is None else self.listener.bound
        return self._model.listen.port if bound is None else bound[1]

    def _record_rejection(self, host: str, reason: str) -> None:
        if self.listener is not None and self.listener.is_log_due(host, reason[:40]):
            _log.warning(
                "DICOMweb request failed (repeats are not logged)", extra={"peer": host, "reason": reason}
            )
