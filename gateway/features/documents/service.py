"""The `documents` service, which runs the configured sources, routes and destinations."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from gateway.aio.tasks.supervisor import Supervisor
from gateway.api.ports import Configuration, Ports, UplinkMessages
from gateway.config.document_models import PATIENTS, UPLINK, DocumentsSpec, EndpointSpec, SourceModel
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import (
    AcknowledgedAtSource,
    CountingTransport,
    DocumentDestination,
    DocumentIntake,
    ParsingDestination,
)
from gateway.core.contracts.resume import ResumePositions
from gateway.core.documents.document import DocumentKind, IndexedKind
from gateway.core.driver import KeepsFiles
from gateway.core.errors import StorageError
from gateway.core.health.accounting import DropReason, OnLoss, ReceiverKind, ignore_loss
from gateway.core.health.components import Component
from gateway.core.health.metrics import MetricFamily
from gateway.core.probation import ObservesProbation, Probation
from gateway.core.service import BacklogEntry, Service, ServiceHealth
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.features.documents.api import (
    DocumentSourceView,
    DocumentsView,
)
from gateway.features.documents.components import destination_component, source_components
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.destinations import Publish, RunningDestination
from gateway.features.documents.endpoints import RunningSource
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.metrics import document_families
from gateway.features.documents.moves import run_moves
from gateway.features.documents.operator_audit import DocumentAudit
from gateway.features.documents.patients.service import AssignedDevices
from gateway.features.documents.repair.requests import RepairRequests
from gateway.features.documents.requests import DocumentRequests
from gateway.features.documents.resending.finishing import run_finishing
from gateway.features.documents.resending.indexing import VersionIndexer
from gateway.features.documents.resending.routing import StoredRouter
from gateway.features.documents.rollback import DocumentRollback, Routed, journal_to_import
from gateway.features.documents.route_edits import RouteEdits
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.routes import routed_paths, routes_of
from gateway.features.documents.storage.levels import size_warnings
from gateway.features.documents.storage.queue import DocumentQueue
from gateway.features.documents.storage.store import Destination, DocumentSettings
from gateway.features.documents.transfer_audit import AuditTrail
from gateway.features.documents.views import queue_view, warnings_of
from gateway.pipeline.delivery.losses import LossRegister
from gateway.pipeline.plan.document_kinds import DocumentKinds

STOP_TIMEOUT_S: Final = 0.3  # stop timeout for each source and destination
# for a start on probation, at which the previous limits are unknown
_KEEP_ALL: Final = DocumentSettings(keep_ns=1 << 62, max_bytes=1 << 50)
TASK: Final = "documents"
RELOCATION_TASK: Final = "moves of undelivered documents"
REPLAY_TASK: Final = "interrupted replays"
INDEX_TASK: Final = "index of document versions"
REPAIR_TASK: Final = "responses to documents"
TRAIL_TASK: Final = "audit of documents"


class Documents(Service[DocumentsSpec]):
    """Runs a `DocumentService` together with the configured sources, destinations, maps and audit logs."""

    def __init__(
        self,
        *,
        journal: Path,
        state: Path,
        filesystem: FileSystem,
        clock: Clock,
        supervisor: Supervisor,
        run_in_thread: RunInThread,
        types: Mapping[str, DocumentKind],
        publish: Publish,
        probation: Probation | None = None,
        positions: ResumePositions | None = None,
        on_loss: OnLoss = ignore_loss,
    ) -> None:
        """`journal` is the journal's directory. `types` has the parser of each document type.

        `publish` sends a message through an uplink.
        """
        self._publish: Final = publish
        self._positions: Final = positions
        self._on_loss: Final = on_loss
        self._probation: Final = probation or Probation()
        self._state: Final = state
        self._filesystem: Final = filesystem
        self._journal: Final = journal
        self._clock: Final = clock
        self._supervisor: Final = supervisor
        self._types: Final = types
        self._trail: Final = AuditTrail(filesystem, state, clock=clock)
        self._audit: Final = DocumentAudit(
            filesystem, state, clock=clock, run_in_thread=run_in_thread, reserve=self._trail.reserve
        )
        self._changing: Final = asyncio.Lock()  # held while destinations are replaced
        self._spec: DocumentsSpec | None = None
        self._service: DocumentService | None = None
        self._requests: DocumentRequests | None = None
        self._repair: RepairRequests | None = None
        self._sources: dict[str, RunningSource] = {}
        self._destinations: dict[str, RunningDestination] = {}
        self._starting: dict[str, DocumentDestination] = {}  # during a reload: not running yet
        self._readers: dict[str, FieldReader] = {}  # by source: reads the fields that its routes need
        self._rollback: Final = DocumentRollback(
            journal=journal, state=state, filesystem=filesystem, clock=clock
        )
        self._translations: Final = DocumentTranslations(types)
        self._patients: Final = AssignedDevices(
            filesystem=filesystem, state=state, clock=clock, run_in_thread=run_in_thread, types=types
        )

    async def start(self, section: DocumentsSpec) -> None:
        """Recover the documents on disk, then start receiving and sending."""
        await self._audit.open()
        settings = DocumentSettings(keep_ns=section.keep_ns, max_bytes=section.max_bytes)
        service = DocumentService(
            self._journal,
            clock=self._clock,
            settings=_KEEP_ALL if self._probation.is_active else settings,
            trail=self._trail,
        )
        service.on_loss = self._on_loss
        await service.start(_destinations(section), routes_of(section), allows_failed_disk=True)
        self._service = service
        self._probation.on_end(self._apply_limits)
        self._requests = DocumentRequests(
            service,
            audit=self._audit,
            types=self._types,
            in_use=lambda: {source.spec.model.type for source in self._sources.values()},
            translations=self._translations,
            view=self.status,
            section=lambda: self._spec,
            readers=lambda: () if self._spec is None else self._spec.readers,
            refusals=lambda id_: [
                rejection
                for destination in [*self._destinations.values()]
                for rejection in destination.rejections(id_)
            ],
        )
        await self._patients.use(section.patients)
        self._translations.use(section, self._patients.register)
        self._repair = RepairRequests(
            service, self._requests, audit=self._audit, types=self._types, section=lambda: self._spec
        )
        self._supervisor.spawn(REPAIR_TASK, self._repair.run)
        indexer = VersionIndexer(
            service, self._types, self._requests.rules, lambda: self._translations.generation
        )
        self._supervisor.spawn(TASK, service.run)
        self._supervisor.spawn(TRAIL_TASK, self._trail.run)
        try:
            await self._trail.open(service)
            await self._rollback.start(service, self._build_routing(section))
            await self._activate(section, *self._create_changed(section, service))
        except BaseException:
            await self.stop()
            raise
        self._supervisor.spawn(INDEX_TASK, indexer.run)
        self._supervisor.spawn(REPLAY_TASK, partial(run_finishing, service, self._requests.rules))
        self._supervisor.spawn(RELOCATION_TASK, partial(run_moves, service, self._start_relocation))

    async def reload(self, section: DocumentsSpec) -> bool:
        """Apply a new `documents` section. Unchanged sources and destinations keep running."""
        async with self._changing:
            await self._reload(section)
        return True

    async def _reload(self, section: DocumentsSpec) -> None:
        service = self._service
        assert service is not None
        created = self._create_changed(section, service)
        await self._patients.use(section.patients)
        for name in self._destinations.keys() - section.destinations.keys():
            await self._stop_destination(name)
        async with self._rollback.switching(service, self._build_routing(section)):
            service.reload(_destinations(section), routes_of(section))
            self._apply_limits(section)
            self._translations.use(section, self._patients.register)
            await self._activate(section, *created)

    async def _start_relocation(self, queue: DocumentQueue) -> None:
        """Start moving a queue. Its destination is restarted, because drivers track records by position."""
        async with self._changing:
            section, service = self._spec, self._service
            # A rollback also finds queued documents by position.
            if section is None or service is None or self._probation.is_active:
                return
            if queue.name in self._destinations:
                await self._stop_destination(queue.name)
            if queue.name not in service.senders:  # otherwise it is still recording a response
                queue.start_relocation()
            await self._activate(section, *self._create_changed(section, service))

    def _apply_limits(self, section: DocumentsSpec | None = None) -> None:
        """Apply the limits of a section, by default the active one. On probation, none is lowered."""
        section = section or self._spec
        if section is None or self._service is None:
            return
        store, keep_ns, max_bytes = self._service.require_open()[0], section.keep_ns, section.max_bytes
        if self._probation.is_active:
            keep_ns, max_bytes = (
                max(keep_ns, store.settings.keep_ns),
                max(max_bytes, store.settings.max_bytes),
            )
        store.set_limits(keep_ns=keep_ns, max_bytes=max_bytes)

    def _build_routing(self, section: DocumentsSpec) -> Routed:
        routes = routes_of(section)
        router = StoredRouter(section, routes, self._types)
        return Routed(
            destinations=_destinations(section),
            routes=routes,
            route=router.route,
            types=self._types,
            edits=RouteEdits(section, self._types),
        )

    async def stop(self) -> None:
        """Stop the service, sources first, so that nothing is accepted after the destinations
        have stopped.
        """
        self._probation.remove_callback(self._apply_limits)
        async with self._changing:
            await self._supervisor.stop(RELOCATION_TASK)
        await self._supervisor.stop(REPLAY_TASK)
        await self._supervisor.stop(INDEX_TASK)
        for name in list(self._sources):
            await self._stop_source(name)
        for name in list(self._destinations):
            await self._stop_destination(name)
        await self._supervisor.stop(REPAIR_TASK)
        if self._repair is not None:
            self._repair.close()
            self._repair = None
        await self._supervisor.stop(TASK)
        await self._supervisor.stop(TRAIL_TASK)
        await self._trail.close()
        service, self._service, self._requests = self._service, None, None
        if service is not None:
            await service.stop()
        self._translations.close()
        self._patients.close()
        self._audit.close()

    def intake_of(self, uplink: str) -> DocumentIntake:
        """Return the intake for an uplink's documents. See `UplinkIntakes.intake_of`."""
        source = self._sources.get(uplink)
        if source is None:
            raise StorageError("the configuration is being changed")
        return source

    def backlog(self) -> list[BacklogEntry]:
        """Count the undelivered documents of each destination. See `KeepsBacklog.backlog`."""
        counts = {
            queue.name: queue.waiting + queue.refused + queue.missed for queue in self.status().destinations
        }
        return [BacklogEntry("destination", name, count) for name, count in counts.items() if count]

    def backlog_to_migrate(self, directory: str, backlog: Sequence[BacklogEntry]) -> Sequence[BacklogEntry]:
        """Implement `KeepsBacklog.backlog_to_migrate`.

        `start` moves these documents, and warns if it cannot.
        """
        queues = [entry for entry in backlog if entry.kind == "destination"]
        journal = str(self._journal.resolve())
        if queues and directory == journal_to_import(self._filesystem, self._state, journal):
            return queues
        return ()

    # Running sources and destinations

    def _create_changed(
        self, section: DocumentsSpec, service: DocumentService
    ) -> tuple[dict[str, RunningSource], dict[str, RunningDestination]]:
        """Create the sources and destinations that are new or changed, without starting them."""
        sources = {
            name: RunningSource(
                spec,
                service,
                partial(self._reader_of, name),
                self._translations,
                self._transports,
                lambda: self._starting,
            )
            for name, spec in section.sources.items()
            if name not in self._sources or self._sources[name].spec != spec
        }
        destinations = {
            name: RunningDestination(
                spec, service, self._translations, self._publish, self._patients.apply_message
            )
            for name, spec in section.destinations.items()
            if name not in self._destinations or self._destinations[name].spec != spec
        }
        transports = [*(source.transport for source in sources.values())]
        for transport in [*transports, *(destination.transport for destination in destinations.values())]:
            if isinstance(transport, KeepsFiles):
                transport.set_state_dir(self._state)
            if isinstance(transport, ObservesProbation):
                transport.set_probation(self._probation)
            if isinstance(transport, ParsingDestination):
                transport.set_parsers(self._types)
        return sources, destinations

    async def _activate(
        self,
        section: DocumentsSpec,
        sources: dict[str, RunningSource],
        destinations: dict[str, RunningDestination],
    ) -> None:
        self._starting = {name: destination.transport for name, destination in destinations.items()}
        for name in [key for key in self._sources if key in sources or key not in section.sources]:
            await self._stop_source(name)
        obsolete = [
            key for key in self._destinations if key in destinations or key not in section.destinations
        ]
        for name in obsolete:
            await self._stop_destination(name)
        self._spec = section
        self._readers = {
            name: self._make_reader(section, name, spec) for name, spec in section.sources.items()
        }
        self._destinations |= destinations
        self._starting = {}
        for name, destination in destinations.items():
            if self._positions is not None and isinstance(destination.transport, AcknowledgedAtSource):
                on_rejection = partial(self._on_loss, name, DropReason.REJECTED, 1)
                destination.transport.follow_rejections(name, self._positions, on_rejection)
            self._supervisor.spawn(f"{TASK} to {name}", destination.run)
        self._sources |= sources
        for name, source in sources.items():
            self._supervisor.spawn(f"{TASK} from {name}", source.run)

    async def _stop_source(self, name: str) -> None:
        close = self._sources[name].close
        await self._supervisor.stop(f"{TASK} from {name}", timeout_s=STOP_TIMEOUT_S, clean_up=close)
        del self._sources[name]

    async def _stop_destination(self, name: str) -> None:
        close = self._destinations[name].close
        await self._supervisor.stop(f"{TASK} to {name}", timeout_s=STOP_TIMEOUT_S, clean_up=close)
        del self._destinations[name]

    def _transports(self) -> dict[str, DocumentDestination]:
        return {name: destination.transport for name, destination in self._destinations.items()}

    def _reader_of(self, source: str) -> FieldReader:
        return self._readers[source]

    def _make_reader(self, section: DocumentsSpec, name: str, spec: EndpointSpec[SourceModel]) -> FieldReader:
        type_ = spec.model.type
        kind: object = self._types.get(type_)
        indexed = kind.indexed_paths if isinstance(kind, IndexedKind) else ()
        return FieldReader(self._types.get(type_), routed_paths(section, name, type_), optional=indexed)

    # Status and metrics

    def health(self) -> ServiceHealth:
        """Return the service's health. A stalled queue is only a warning, because its documents are safe."""
        service = self._service
        if service is None or service.store is None:
            return ServiceHealth()
        journal = service.store.journal
        if journal.failure is not None:
            return ServiceHealth(reasons=(str(journal.failure),))
        return ServiceHealth(
            reasons=("the disk is full, no documents are accepted",) if journal.is_full else (),
            warnings=(
                *warnings_of(self.status()),
                *size_warnings(service.store),
                *service.responses.warnings,
                # not a warning of the source, which would fail the probation of an update
                *self._translations.health_warnings(),
                *service.store.unfinished.warnings(),
                *self._rollback.warnings.values(),
            ),
        )

    def components(self) -> Iterator[Component]:
        """Yield each source with its index, and each destination."""
        if self._service is None:
            return
        for name, source in self._sources.items():
            handled = source.accepted + source.refused
            yield from source_components(name, source.transport, handled=handled, task=f"{TASK} from {name}")
        now_ns = self._clock.wall_ns()
        for queue in self._service.status():
            running = self._destinations.get(queue.name)
            driver = "" if running is None else running.spec.driver
            view = queue_view(queue, driver=driver, now_ns=now_ns, counters={})
            yield destination_component(
                queue,
                view,
                task=f"{TASK} to {queue.name}",
                is_uplink=driver == UPLINK,
                activity=0 if running is None else running.activity,
                port=None if running is None else running.port_status(),
            )

    def status(self) -> DocumentsView:
        """Return the current status of the sources and queues."""
        service = self._service
        if service is None or service.store is None:
            return DocumentsView()
        now_ns = self._clock.wall_ns()
        drivers = {name: destination.spec.driver for name, destination in self._destinations.items()}
        counters = {
            name: {**_counters(destination.transport), **self._translations.omitted.counters(name)}
            for name, destination in self._destinations.items()
        }
        return DocumentsView(
            sources=tuple(
                DocumentSourceView(
                    name=name,
                    driver=source.spec.driver,
                    type=source.spec.model.type,
                    accepted_total=source.accepted,
                    refused_total=source.refused,
                    trouble=source.transport.last_error,
                    warning=self._translations.warning(name),
                    counters=_counters(source.transport),
                )
                for name, source in self._sources.items()
            ),
            destinations=tuple(
                queue_view(
                    queue,
                    driver=drivers.get(queue.name, ""),
                    now_ns=now_ns,
                    counters=counters.get(queue.name, {}),
                )
                for queue in service.status()
            ),
            unrouted_total=service.unrouted,
            size_bytes=service.store.size_bytes(),
            limit_bytes=service.store.settings.max_bytes,
        )

    def levels(self) -> Iterable[QueueLevel]:
        """Return the storage usage. See `DocumentService.levels`."""
        return () if self._service is None else self._service.levels()

    def metrics(self) -> Iterable[MetricFamily]:
        """Return the metrics of the sources and queues."""
        return document_families(self.status())

    def documents_source(self) -> DocumentRequests | None:
        """Return the backend of the `/documents` routes, or None while the service is not running."""
        return self._requests

    def repair_requests(self) -> RepairRequests | None:
        """Return the backend of the repair routes, or None while the service is not running."""
        return self._repair

    def patient_source(self) -> AssignedDevices | None:
        """Return the backend of the `/v1/patients` routes, or None if there is no `patients` section."""
        return None if self._patients.register is None else self._patients


def _counters(transport: object) -> Mapping[str, int]:
    return dict(transport.counters) if isinstance(transport, CountingTransport) else {}


def _destinations(section: DocumentsSpec) -> list[Destination]:
    return [
        Destination(
            name=name,
            max_bytes=spec.model.max_bytes,
            is_optional=spec.model.optional,
            is_internal=spec.driver == PATIENTS,
        )
        for name, spec in section.destinations.items()
    ]


def create(ports: Ports) -> Documents:
    """Create the `documents` service."""
    return Documents(
        journal=ports.host(Configuration).journal,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
        run_in_thread=ports.run_in_thread,
        types=DocumentKinds(),
        publish=ports.host(UplinkMessages).publish,
        probation=ports.host(Probation),
        positions=ports.host(ResumePositions),
        on_loss=partial(ports.host(LossRegister).add, ReceiverKind.DESTINATION),
    )
