"""The service `documents`: sources, routes and destinations of the configuration at work."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from gateway.aio.supervisor import Supervisor
from gateway.api.ports import Configuration, Ports, UplinkMessages
from gateway.config.document_models import UPLINK, DocumentsSpec, EndSpec, SourceModel
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.components import Component
from gateway.core.document import DocumentKind, IndexedKind
from gateway.core.document_transport import (
    CountingTransport,
    DocumentDestination,
    DocumentIntake,
    LooksIntoDocuments,
)
from gateway.core.driver import KeepsFiles
from gateway.core.errors import StorageError
from gateway.core.figures import counted
from gateway.core.metrics import Family
from gateway.core.service import Service, ServiceHealth
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.features.documents.api import (
    ContentRequest,
    DocumentContent,
    DocumentPage,
    DocumentRequest,
    DocumentsDone,
    DocumentSourceView,
    DocumentsView,
)
from gateway.features.documents.components import destination_component, source_components
from gateway.features.documents.ends import Publish, RunningDestination, RunningSource
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.metrics import document_families
from gateway.features.documents.operator_audit import DocumentAudit
from gateway.features.documents.patients.service import AssignedDevices
from gateway.features.documents.requests import DocumentRequests
from gateway.features.documents.rollback import DocumentRollback, Routed, StoredRouter, journal_to_take_over
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.router import DocumentService
from gateway.features.documents.routes import Route
from gateway.features.documents.search import DocumentQuery
from gateway.features.documents.store import Destination, DocumentSettings
from gateway.features.documents.transfer_audit import AuditTrail
from gateway.features.documents.translation import AS_IT_IS
from gateway.features.documents.views import queue_view, warnings_of
from gateway.pipeline.plan.document_kinds import DocumentKinds

STOP_S: Final = 0.3  # for each source and destination
_FOR_DESTINATION: Final = " for destination "  # stored with the backlog at a stop
TASK: Final = "documents"
TRAIL_TASK: Final = "audit of documents"


class Documents(Service[DocumentsSpec]):
    """One `DocumentService` with everything around it that the configuration names."""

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
    ) -> None:
        """`journal`: its directory; `types`: who can look into documents; `publish`: through uplinks."""
        self._publish: Final = publish
        self._state: Final = state
        self._filesystem: Final = filesystem
        self._journal: Final = journal
        self._clock: Final = clock
        self._supervisor: Final = supervisor
        self._types: Final = types
        self._audit: Final = DocumentAudit(filesystem, state, clock=clock, run_in_thread=run_in_thread)
        self._trail: Final = AuditTrail(filesystem, state, clock=clock)
        self._spec: DocumentsSpec | None = None
        self._service: DocumentService | None = None
        self._requests: DocumentRequests | None = None
        self._sources: dict[str, RunningSource] = {}
        self._destinations: dict[str, RunningDestination] = {}
        self._readers: dict[str, FieldReader] = {}  # by source: what routes ask of its documents
        self._rollback: Final = DocumentRollback(
            journal=journal, state=state, filesystem=filesystem, clock=clock
        )
        self._translations: Final = DocumentTranslations(types)
        self._patients: Final = AssignedDevices(
            filesystem=filesystem, state=state, clock=clock, run_in_thread=run_in_thread, types=types
        )

    async def start(self, section: DocumentsSpec) -> None:
        """Recover what is on disk, then take and send documents."""
        await self._audit.open()
        service = DocumentService(
            self._journal,
            clock=self._clock,
            settings=DocumentSettings(keep_ns=section.keep_ns, max_bytes=section.max_bytes),
            trail=self._trail,
        )
        await service.start(_destinations(section), _routes(section))
        self._service = service
        self._requests = DocumentRequests(
            service,
            audit=self._audit,
            types=self._types,
            in_use=lambda: {one.spec.model.type for one in self._sources.values()},
            translations=self._translations,
            places=self._places_of,
            view=self.status,
            readers=lambda: () if self._spec is None else self._spec.readers,
            refusals=lambda id_: [
                said for one in [*self._destinations.values()] for said in one.refusals(id_)
            ],
        )
        await self._patients.use(section.patients)
        self._translations.use(section, self._patients.register)
        self._supervisor.spawn(TASK, service.run)
        self._supervisor.spawn(TRAIL_TASK, self._trail.run)
        try:
            await self._trail.open(service)
            await self._rollback.start(service, self._routed(section))
            await self._use(section, *self._made(section, service))
        except BaseException:
            await self.stop()
            raise

    async def reload(self, section: DocumentsSpec) -> bool:
        """Sources and destinations that say the same go on."""
        service = self._service
        assert service is not None
        made = self._made(section, service)
        await self._patients.use(section.patients)
        for name in self._destinations.keys() - section.destinations.keys():
            await self._end_destination(name)
        async with self._rollback.switching(service, self._routed(section)):
            service.reload(_destinations(section), _routes(section))
            service.opened()[0].set_limits(keep_ns=section.keep_ns, max_bytes=section.max_bytes)
            self._translations.use(section, self._patients.register)
            await self._use(section, *made)
        return True

    def _routed(self, section: DocumentsSpec) -> Routed:
        routes = _routes(section)
        router = StoredRouter(section, routes, self._types, places=partial(_places, section))
        return Routed(destinations=_destinations(section), routes=routes, route=router.route)

    async def stop(self) -> None:
        """Sources first: nothing is accepted that nobody would send."""
        for name in list(self._sources):
            await self._end_source(name)
        for name in list(self._destinations):
            await self._end_destination(name)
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
        """As `UplinkIntakes.intake_of`."""
        source = self._sources.get(uplink)
        if source is None:
            raise StorageError("the configuration changes")
        return source

    def backlog(self) -> list[str]:
        """As `KeepsBacklog.backlog`."""
        counts = {queue.name: queue.waiting + queue.refused for queue in self.status().destinations}
        return [
            f"{counted(count, 'document')}{_FOR_DESTINATION}{name}" for name, count in counts.items() if count
        ]

    def takes_over(self, directory: str, backlog: Sequence[str]) -> Sequence[str]:
        """As `KeepsBacklog.takes_over`. `start` moves these documents, and warns if it cannot."""
        queues = [entry for entry in backlog if _FOR_DESTINATION in entry]
        journal = str(self._journal.resolve())
        if queues and directory == journal_to_take_over(self._filesystem, self._state, journal):
            return queues
        return ()

    # What people who are logged in ask for: as `PassingDocuments`

    async def page(
        self, query: DocumentQuery, limit: int, *, by: str, peer: str, may_look: bool
    ) -> DocumentPage:
        """As `DocumentRequests.page`."""
        return await self._served().page(query, limit, by=by, peer=peer, may_look=may_look)

    async def readable(self, request: ContentRequest, *, may_look: bool) -> DocumentContent:
        """As `DocumentRequests.readable`."""
        return await self._served().readable(request, may_look=may_look)

    async def original(self, request: ContentRequest, *, may_look: bool, begin: int = 0) -> tuple[bytes, int]:
        """As `DocumentRequests.original`."""
        return await self._served().original(request, may_look=may_look, begin=begin)

    async def execute(self, request: DocumentRequest) -> DocumentsDone:
        """As `DocumentRequests.execute`."""
        return await self._served().execute(request)

    def _served(self) -> DocumentRequests:
        if self._requests is None:
            raise StorageError("documents are not served now")
        return self._requests

    # What runs

    def _made(
        self, section: DocumentsSpec, service: DocumentService
    ) -> tuple[dict[str, RunningSource], dict[str, RunningDestination]]:
        """Those that are new or say something else; nothing runs yet."""
        sources = {
            name: RunningSource(
                spec, service, partial(self._reader_of, name), self._translations, self._transports
            )
            for name, spec in section.sources.items()
            if name not in self._sources or self._sources[name].spec != spec
        }
        destinations = {
            name: RunningDestination(spec, service, self._translations, self._publish, self._patients.take)
            for name, spec in section.destinations.items()
            if name not in self._destinations or self._destinations[name].spec != spec
        }
        transports = [*(one.transport for one in sources.values())]
        for transport in [*transports, *(one.transport for one in destinations.values())]:
            if isinstance(transport, KeepsFiles):
                transport.store_in(self._state)
            if isinstance(transport, LooksIntoDocuments):
                transport.read_with(self._types)
        return sources, destinations

    async def _use(
        self,
        section: DocumentsSpec,
        sources: dict[str, RunningSource],
        destinations: dict[str, RunningDestination],
    ) -> None:
        for name in [one for one in self._sources if one in sources or one not in section.sources]:
            await self._end_source(name)
        gone = [one for one in self._destinations if one in destinations or one not in section.destinations]
        for name in gone:
            await self._end_destination(name)
        self._spec = section
        self._readers = {name: self._asked(section, name, spec) for name, spec in section.sources.items()}
        self._destinations |= destinations
        for name, destination in destinations.items():
            self._supervisor.spawn(f"{TASK} to {name}", destination.run)
        self._sources |= sources
        for name, source in sources.items():
            self._supervisor.spawn(f"{TASK} from {name}", source.run)

    async def _end_source(self, name: str) -> None:
        await self._supervisor.stop(f"{TASK} from {name}", timeout_s=STOP_S)
        self._sources.pop(name).close()

    async def _end_destination(self, name: str) -> None:
        await self._supervisor.stop(f"{TASK} to {name}", timeout_s=STOP_S)
        self._destinations.pop(name).transport.close()

    def _transports(self) -> dict[str, DocumentDestination]:
        return {name: one.transport for name, one in self._destinations.items()}

    def _reader_of(self, source: str) -> FieldReader:
        return self._readers[source]

    def _asked(self, section: DocumentsSpec, name: str, spec: EndSpec[SourceModel]) -> FieldReader:
        type_ = spec.model.type
        kind: object = self._types.get(type_)
        indexed = kind.indexed if isinstance(kind, IndexedKind) else ()
        places = dict.fromkeys([*indexed, *_places(section, name, type_)])
        return FieldReader(self._types.get(type_), places)

    def _places_of(self, source: str, type_: str) -> frozenset[str]:
        """What today's routes ask of documents from there."""
        return frozenset() if self._spec is None else frozenset(_places(self._spec, source, type_))

    # What is said of it

    def health(self) -> ServiceHealth:
        """A queue that stands still is a warning: its documents are safe."""
        service = self._service
        if service is None or service.store is None:
            return ServiceHealth()
        journal = service.store.journal
        if journal.failure is not None:
            return ServiceHealth(reasons=(str(journal.failure),))
        if journal.is_full:
            return ServiceHealth(reasons=("the disk is full, no documents are accepted",))
        return ServiceHealth(warnings=(*warnings_of(self.status()), *self._rollback.warnings.values()))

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
                queue, view, task=f"{TASK} to {queue.name}", is_uplink=driver == UPLINK
            )

    def status(self) -> DocumentsView:
        """Its queues now."""
        service = self._service
        if service is None or service.store is None:
            return DocumentsView()
        now_ns = self._clock.wall_ns()
        drivers = {name: one.spec.driver for name, one in self._destinations.items()}
        counters = {name: _counters(one.transport) for name, one in self._destinations.items()}
        return DocumentsView(
            sources=tuple(
                DocumentSourceView(
                    name=name,
                    driver=source.spec.driver,
                    accepted_total=source.accepted,
                    refused_total=source.refused,
                    trouble=source.transport.trouble,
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

    def levels(self) -> Iterable[Level]:
        """As `DocumentService.levels`."""
        return () if self._service is None else self._service.levels()

    def metrics(self) -> Iterable[Family]:
        """Of its queues."""
        return document_families(self.status())

    def documents_source(self) -> DocumentRequests | None:
        """Return the source for the routes of `/v1/documents`, or None while documents are not served."""
        return self._requests

    def patient_source(self) -> AssignedDevices | None:
        """Return the source for the routes of `/v1/patients`, or None without the section `patients`."""
        return None if self._patients.register is None else self._patients


def _counters(transport: object) -> Mapping[str, int]:
    return dict(transport.counters) if isinstance(transport, CountingTransport) else {}


def _places(section: DocumentsSpec, source: str, type_: str) -> Iterable[str]:
    """At which places routes look into documents of this type from there."""
    return dict.fromkeys(
        place
        for route in section.routes
        if source in (route.sources or (source,)) and type_ in (route.type or (type_,))
        for place in route.where
    )


def _destinations(section: DocumentsSpec) -> list[Destination]:
    return [
        Destination(name=name, max_bytes=spec.model.max_bytes) for name, spec in section.destinations.items()
    ]


def _routes(section: DocumentsSpec) -> list[Route]:
    return [
        Route(
            to=(name,),
            types=one.type or (),
            sources=one.sources or (),
            where=_both(one.where, section.destinations[name].model.wanted()),
            map=one.map or AS_IT_IS,
        )
        for one in section.routes
        for name in one.to
    ]


def _both(
    first: Mapping[str, tuple[str, ...]], second: Mapping[str, tuple[str, ...]]
) -> dict[str, tuple[str, ...]]:
    return {place: (*first.get(place, ()), *second.get(place, ())) for place in {**first, **second}}


def create(ports: Ports) -> Documents:
    """Create the service `documents`."""
    return Documents(
        journal=ports.host(Configuration).journal,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
        run_in_thread=ports.run_in_thread,
        types=DocumentKinds(),
        publish=ports.host(UplinkMessages).publish,
    )
