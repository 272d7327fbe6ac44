"""Lets a restored configuration deliver the documents accepted while a change was pending confirmation."""

from __future__ import annotations

import contextlib
import hashlib
import logging
from collections.abc import AsyncIterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.change.known_changes import KnownChanges, read_known_changes
from gateway.core.clock import Clock
from gateway.core.documents.document import DocumentKind
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import DOCUMENT_ROUTING, DOCUMENTS
from gateway.disk.state_file import StateFile, as_json
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE
from gateway.features.documents.rerouted.renamed import move_back
from gateway.features.documents.rerouted.rerouting import Rerouting
from gateway.features.documents.rerouted.routing_history import (
    Routing,
    RoutingHistory,
    RoutingStep,
    plan_transition,
)
from gateway.features.documents.rerouted.takeover import import_queues
from gateway.features.documents.resending.gate import Gate
from gateway.features.documents.resending.routing import ResendRules, RouteStored
from gateway.features.documents.route_edits import RouteEdits
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination

_log = logging.getLogger("gateway.documents")


class Routed(msgspec.Struct, frozen=True, kw_only=True):
    """The destinations and routes that are about to be used."""

    destinations: Sequence[Destination]
    routes: Sequence[Route]  # each with one destination
    route: RouteStored
    types: Mapping[str, DocumentKind]
    edits: RouteEdits | None = None

    def rules(self) -> ResendRules:
        """Return this configuration in the form that the gate needs."""
        names = {destination.name for destination in self.destinations}
        return ResendRules(route=self.route, destinations=names, types=self.types, edits=self.edits)

    def digests(self) -> Mapping[str, str]:
        """Return a digest of each destination's routes. Their patterns may be patient data."""
        hashes = {destination.name: hashlib.sha256() for destination in self.destinations}
        for route in self.routes:
            fields = msgspec.structs.asdict(route) | {"to": ()}
            del fields["declarations"]  # they select no documents
            if not route.edit:  # stored digests of routes without an edit stay valid
                del fields["edit"]
            hashes[route.to[0]].update(msgspec.json.encode(fields, order="sorted"))
        return {name: digest.hexdigest() for name, digest in hashes.items()}


def journal_to_import(filesystem: FileSystem, state: Path, journal: str) -> str:
    """Return the journal directory whose waiting documents this start imports, or an empty string. Blocks."""
    history = _read(_routing_file(filesystem, state))
    routing = history.routing_to_import(journal, read_known_changes(filesystem, state))
    return "" if routing is None else routing.journal


def _routing_file(filesystem: FileSystem, state: Path) -> StateFile[RoutingHistory]:
    return StateFile(
        AtomicFile(filesystem, state / DOCUMENT_ROUTING),
        as_json(RoutingHistory),
        consequence="a rollback after a restart may not reroute documents",
    )


def _read(file: StateFile[RoutingHistory]) -> RoutingHistory:
    try:
        return file.load() or RoutingHistory()
    except StorageError as error:
        _log.error("cannot read the document routing history", extra={"reason": str(error)})
        return RoutingHistory()


class DocumentRollback:
    """Tracks changes of the routes and reroutes documents after a rollback.

    A storage error becomes a warning, and the next start retries.
    """

    def __init__(self, *, journal: Path, state: Path, filesystem: FileSystem, clock: Clock) -> None:
        self._journal: Final = journal
        self._clock: Final = clock
        self._file: Final = _routing_file(filesystem, state)
        self._read_trials: Final = partial(read_known_changes, filesystem, state)
        self._history = RoutingHistory()
        self.warnings: Final[dict[str, str]] = {}  # by the step that failed

    async def start(self, service: DocumentService, routed: Routed) -> None:
        """Load the routing history and complete any pending rerouting.

        Call this before any source or sender runs.
        """
        store, worker = service.require_open()
        history = await worker.run(partial(_read, self._file))
        journal = str(await worker.run(self._journal.resolve))
        trials = await worker.run(self._read_trials)
        current = history.current or Routing(journal=journal, routes=routed.digests())
        earlier, other = history.earlier, history.routing_to_import(journal, trials)
        if current.journal != journal:
            is_return = earlier is not None and earlier.journal == journal and not trials.open
            current, earlier = (
                earlier if earlier and is_return else current.for_journal(journal, store.journal.end(LANE)),
                current,
            )
        current = await self._reconcile(service, current, routed, trials)
        is_pending = other is not None and not await self._import_journal(service, other, routed, trials)
        await self._save(
            worker, RoutingHistory(current=current, earlier=earlier, is_earlier_pending=is_pending)
        )

    @contextlib.asynccontextmanager
    async def switching(self, service: DocumentService, routed: Routed) -> AsyncIterator[None]:
        """Wrap the switch to other routes. Destinations that `routed` lacks must have no sender."""
        before, (store, worker) = self._history.current, service.require_open()
        assert before is not None
        trials = await worker.run(self._read_trials)
        step = plan_transition(routed.digests(), before, trials=trials, end=store.journal.end(LANE))
        for destination in routed.destinations:
            store.add_queue(destination.name, max_bytes=destination.max_bytes)
            store.queues[destination.name].is_optional = destination.is_optional
        await self._follow_backlogs(service, before, routed)
        rerouting = _rerouting(service, step, routed)
        if rerouting is None and not step.undone:
            await self._save(worker, msgspec.structs.replace(self._history, current=step.routing))
            yield
            return
        await self._undo(service, step, rerouting)  # first, so that these precede new documents
        yield
        is_done = await self._undo(service, step, rerouting)
        await self._save(
            worker, msgspec.structs.replace(self._history, current=_after(step, before, is_done=is_done))
        )

    async def _reconcile(
        self, service: DocumentService, before: Routing, routed: Routed, trials: KnownChanges
    ) -> Routing:
        step = plan_transition(
            routed.digests(), before, trials=trials, end=service.require_open()[0].journal.end(LANE)
        )
        await self._follow_backlogs(service, before, routed)
        return _after(
            step, before, is_done=await self._undo(service, step, _rerouting(service, step, routed))
        )

    async def _follow_backlogs(self, service: DocumentService, before: Routing, routed: Routed) -> None:
        """Keep the old queue of a restored name from overwriting what was delivered under another name."""
        rules, queues = routed.rules(), service.require_open()[0].queues
        if before.routes.keys() <= {*rules.destinations}:
            return
        for name in rules.destinations:
            if name in before.routes or not queues[name].waiting:
                continue
            try:
                result = await Gate(service, name, rules, is_finishing=True).send_after_waiting()
            except StorageError as error:
                message = "its old queue may overwrite later versions: `replay` the time since the rename"
                self.warnings[f"backlog {name}"] = f"{name}: {message} ({error})"
                _log.error(message, extra={"destination": name, "reason": str(error)})
                continue
            if result.queued or result.held or result.gone:
                _log.warning(
                    "resent later versions after an old queue", extra={"result": result.describe(name)}
                )

    async def _undo(self, service: DocumentService, step: RoutingStep, rerouting: Rerouting | None) -> bool:
        """Return whether the rerouting is complete."""
        store, _ = service.require_open()
        self.warnings.pop("reroute", None)
        if rerouting is not None:
            await _undo_renames(service, step)  # first, so that the gate sees these documents
            try:
                await rerouting.catch_up()
                await wait_committed(store.journal.save_cursors(LANE), store)
            except StorageError as error:
                self._warn("reroute", "some documents of the rolled-back change were not rerouted", error)
        await _undo_renames(service, step)
        return "reroute" not in self.warnings

    async def _import_journal(
        self, service: DocumentService, routing: Routing, routed: Routed, trials: KnownChanges
    ) -> bool:
        """Import the waiting documents of another journal, and return whether none are left to import."""
        directory, (store, worker) = Path(routing.journal), service.require_open()
        other = DocumentService(directory, clock=self._clock, settings=store.settings)
        other.on_loss = service.on_loss
        try:
            if not await worker.run((directory / DOCUMENTS).is_dir):
                return True
            await other.start(routed.destinations, routed.routes)
            try:
                after = await self._reconcile(other, routing, routed, trials)
                await import_queues(service, other, routed.rules())
            finally:
                store.configure(routed.destinations)
                await other.stop()
        except (StorageError, OSError) as error:
            self._warn("take over", f"documents are still waiting in {directory}", error)
            return False
        return after.trial is None or after.trial.id not in trials.rolled_back

    def _warn(self, key: str, message: str, error: Exception) -> None:
        self.warnings[key] = f"{message}: {error}; fix this and restart the gateway"
        _log.error(message, extra={"reason": str(error)})

    async def _save(self, worker: Worker, history: RoutingHistory) -> None:
        self._history = history
        await worker.run(partial(self._file.save, history))


async def _undo_renames(service: DocumentService, step: RoutingStep) -> None:
    for rename in step.undone:
        if rename.new in service.require_open()[0].queues:
            await move_back(service, rename)


def _rerouting(service: DocumentService, step: RoutingStep, routed: Routed) -> Rerouting | None:
    if step.reroute_after is None:
        return None
    return Rerouting(service, routed.rules(), after=step.reroute_after, undone=step.undone)


def _after(step: RoutingStep, before: Routing, *, is_done: bool) -> Routing:
    """Return the routing to record. An incomplete rerouting keeps its mark, so that it is retried."""
    return step.routing if is_done else msgspec.structs.replace(step.routing, trial=before.trial)
