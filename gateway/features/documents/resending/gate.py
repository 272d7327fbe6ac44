"""Queues stored documents for a destination, unless no route selects them or they are outdated."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from itertools import islice
from typing import Final

from msgspec.structs import replace

from gateway.core.errors import StorageFull
from gateway.core.formatting import size
from gateway.disk.record import Position
from gateway.features.documents.delivery.router import INLINE_BYTES_MAX, DocumentService
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE, StoredDocument, excluded_by, id_text
from gateway.features.documents.resending.ages import Age
from gateway.features.documents.resending.edited import EditedDocuments
from gateway.features.documents.resending.evidence import read_evidence
from gateway.features.documents.resending.plan import Candidate, Plan
from gateway.features.documents.resending.reading import (
    ResendEntry,
    entry_of,
    find_entries,
    next_chunk,
    read_entries,
)
from gateway.features.documents.resending.receiver import ReceiverHistory
from gateway.features.documents.resending.routing import ResendRules
from gateway.features.documents.resending.subjects import VersionReader
from gateway.features.documents.storage.decisions import (
    CHECKED_TO,
    CORRECTED_FOR,
    HAD_LATER_VERSION,
    NO_OVERRIDES,
    NO_ROUTE,
    Overrides,
    Resent,
    held_note,
)
from gateway.features.documents.storage.parts import UNMAPPED
from gateway.features.documents.storage.unfinished import UnfinishedReplay
from gateway.features.documents.translation import Translation

# Limit (Documents): Documents of one replay.
# Beyond: The replay is rejected. A retry or a rollback continues with the next batch.
BATCH_MAX: Final = 10_000
_ROUNDS_MAX: Final = 5  # a fast sender must not prolong a replay forever


class UnknownEditError(ValueError):
    """A document cannot be sent outside the routes, because only a route could select its edit."""


class Gate:
    """One resending to one destination. For use on the event loop."""

    def __init__(
        self,
        service: DocumentService,
        name: str,
        rules: ResendRules,
        overrides: Overrides = NO_OVERRIDES,
        *,
        is_preview: bool = False,
        may_miss: bool = False,
        is_finishing: bool = False,
        on_settled: Callable[[Position], None] = lambda _id: None,
    ) -> None:
        """`on_settled` gets the ID of each document that was queued or held back, before the commit.

        With `may_miss`, a full optional queue misses the documents that another destination has.
        With `is_finishing`, the documents must follow earlier versions, as in an `UnfinishedReplay`.
        """
        # also valid after an error
        self.result: Final = Resent(is_preview=is_preview, is_removed=name not in rules.destinations)
        self._service: Final = service
        self._store: Final = service.require_open()[0]
        self._name: Final = name
        self._may_miss: Final = may_miss
        self._is_finishing: Final = is_finishing
        self._unfinished: Final[list[UnfinishedReplay]] = []
        self._added: Final[set[ResendEntry]] = set()
        self._rules: Final = rules
        self._overrides: Final = overrides
        self._on_settled: Final = on_settled
        self._reader: Final = VersionReader(
            rules.types, self._store.spool, self.result.unreadable, EditedDocuments(rules, self._store, name)
        )

    async def send(self, entries: Iterable[ResendEntry]) -> Resent:
        """Queue the documents that pass, oldest first, and wait until they are on disk.

        Raises `UnknownEditError`, `StorageFull` or `StorageError`.
        """
        ordered = sorted(entries, key=_arrival)
        for start in range(0, len(ordered), BATCH_MAX):
            batch = ordered[start : start + BATCH_MAX]
            for _ in range(_ROUNDS_MAX):
                if not (batch := await self._send_batch(batch)):
                    break
            self.result.overtaken += (entry.age.id for entry in batch)
        await self._commit()
        for replay in self._unfinished:
            await self._store.unfinished.remove(replay, self._service.finder.run)
        return self.result

    async def send_ids(self, ids: Collection[Position]) -> Resent:
        """Find stored documents by ID, and `send` them."""
        await self._commit()  # only committed records can be read
        entries = await self._service.finder.run(partial(find_entries, self._service, ids))
        self.result.gone += sorted(set(ids) - {entry.age.id for entry in entries})
        return await self.send(entries)

    async def send_after_waiting(self) -> Resent:
        """Find the delivered later versions of the waiting documents, and `send` them again."""
        history = ReceiverHistory(self._service, self._name, configured=self._rules.destinations)
        deliveries = self._store.queues[self._name].each_waiting()

        def find() -> set[ResendEntry]:
            waiting, later = sorted(entry_of(delivery.stored) for delivery in deliveries), set[ResendEntry]()
            for start in range(0, len(waiting), BATCH_MAX):
                plan = self._decide(history, waiting[start : start + BATCH_MAX])
                later.update(plan.later_versions(item for item in plan.candidates.values() if item.outdated))
            return later.difference(waiting)

        await self._commit()  # only committed records can be read
        return await self.send(await self._service.finder.run(find))

    async def _send_batch(self, entries: Sequence[ResendEntry]) -> list[ResendEntry]:
        """Send a batch. Return the new arrivals if an earlier version had to be queued after them."""
        service, arrivals = self._service, list[tuple[StoredDocument, bool]]()
        history = ReceiverHistory(service, self._name, configured=self._rules.destinations)
        queued_ahead, is_overtaken = list[ResendEntry](), False

        def observe(stored: StoredDocument, destinations: Collection[str]) -> None:
            arrivals.append((stored, self._name in destinations))

        self._store.observers.append(observe)
        try:
            await self._commit()  # only committed records can be read
            plan, entries = await service.finder.run(partial(self._plan, history, entries))
            self._check(plan)
            await self._record_unfinished(plan)
            self.result.repeated |= plan.repeated
            records = read_entries(service, entries)
            while chunk := await service.finder.run(partial(next_chunk, records)):
                for entry, stored in chunk:
                    if stored is None:
                        self.result.gone.append(entry.age.id)
                        continue
                    queued_ahead += await self._read_arrivals(plan, arrivals)
                    candidate = plan.candidates[entry]
                    if reason := plan.why_overtaken(candidate):
                        if self._is_finishing or stored.id in plan.restoring:
                            is_overtaken = True
                        else:
                            candidate.outdated = reason
                    self._apply(plan, entry, stored)
                    arrivals.clear()  # only the gate's own record: nothing was awaited
        finally:
            self._store.observers.remove(observe)
        return sorted(queued_ahead) if is_overtaken and not self.result.is_preview else []

    def _plan(
        self, history: ReceiverHistory, entries: Sequence[ResendEntry]
    ) -> tuple[Plan, Sequence[ResendEntry]]:
        """Return the decisions, and the batch with any later versions that must follow it. Blocks."""
        plan = self._decide(history, entries)
        needed = (
            candidate
            for candidate in plan.candidates.values()
            if plan.is_routed(candidate) and self._needs_later_versions(candidate)
        )
        if added := list(islice(plan.later_versions(needed), BATCH_MAX)):
            self._added.update(added)
            entries = sorted([*entries, *added], key=_arrival)
            plan = self._decide(history, entries)
        return plan, entries

    def _decide(self, history: ReceiverHistory, entries: Sequence[ResendEntry]) -> Plan:
        evidence = read_evidence(self._service.versions, self._name)
        plan = Plan(history, evidence, self._reader, self._route, self._overrides)
        plan.decide(read_entries(self._service, entries))
        return plan

    def _needs_later_versions(self, candidate: Candidate) -> bool:
        if self._is_finishing:
            return bool(candidate.outdated)
        return self._overrides.adds_later_versions and candidate.is_needed

    async def _record_unfinished(self, plan: Plan) -> None:
        """Make sure that the later versions follow the earlier ones, even after a crash or an error."""
        if plan.restoring and not (self.result.is_preview or self._is_finishing):
            replay = UnfinishedReplay(
                destination=self._name,
                ids=tuple(sorted(plan.restoring)),
                ignores_routes=self._overrides.ignores_routes,
            )
            self._unfinished.append(replay)
            await self._store.unfinished.add(replay, self._service.finder.run)

    async def _read_arrivals(
        self, plan: Plan, arrivals: list[tuple[StoredDocument, bool]]
    ) -> list[ResendEntry]:
        """Pass new records to the plan until none is left, and return those for this destination."""
        entries: list[ResendEntry] = []
        await self._service.wait_for_capacity()
        while arrivals:
            records = [stored for stored, _ in arrivals]
            queued = [stored for stored, is_queued in arrivals if is_queued]
            arrivals.clear()
            entries += map(entry_of, queued)
            is_small = sum(stored.document.size_bytes for stored in records) <= INLINE_BYTES_MAX
            if is_small and all(stored.document.data is not None for stored in records):
                plan.add_arrivals(records, queued)  # at once, or steady traffic would starve the gate
            else:
                await self._service.finder.run(partial(plan.add_arrivals, records, queued))
                await self._service.wait_for_capacity()
        return entries

    @property
    def _must_continue(self) -> bool:
        """Whether stopping could leave earlier versions. The queue may then exceed its limit."""
        return self._is_finishing or bool(self._unfinished)

    def _check(self, plan: Plan) -> None:
        """Refuse a batch before anything is queued, if it could not be completed safely."""
        sent = {entry: candidate for entry, candidate in plan.candidates.items() if plan.is_sent(candidate)}
        edits = self._rules.edits
        for entry, candidate in sent.items():
            is_replayed_outside = candidate.translation is None and not entry.is_retry
            if is_replayed_outside and edits is not None and edits.needs_route(self._name, candidate.type):
                raise UnknownEditError(
                    f"no route sends document {id_text(entry.age.id)} to {self._name}, "
                    "so its edit is unknown: add a matching route and reload, or select other documents. "
                    "Nothing was requeued"
                )
        queue = self._store.queues[self._name]
        needed = sum(candidate.size_bytes for candidate in sent.values())
        free = max(0, queue.max_bytes - queue.waiting_bytes)
        if plan.restoring and needed > free and not self._must_continue:
            raise StorageFull(
                f"found {size(needed)} to resend, expected at most the {size(free)} that the queue has free, "
                "because stopping halfway would leave outdated versions: select fewer, or raise `max`"
            )

    def _apply(self, plan: Plan, entry: ResendEntry, stored: StoredDocument) -> None:
        result, candidate = self.result, plan.candidates[entry]
        is_ended = entry.is_retry and self._store.dead_letters.find(self._name, stored.id) is None
        if is_ended and stored.id not in plan.restoring:  # it has just been deleted or delivered
            return
        if not result.is_preview:
            self._write(plan, entry, stored)
        if not plan.is_routed(candidate):
            result.unrouted.append(stored.id)
            return
        if plan.is_sent(candidate):
            result.queued.append(stored.id)
            if entry in self._added:
                result.added.append(stored.id)
            if candidate.translation is None:
                result.outside_routes.append(stored.id)
            if candidate.outdated:
                result.outdated[stored.id] = candidate.outdated
        else:
            result.held[stored.id] = candidate.outdated
        if candidate.is_needed:
            result.partly_current.append(stored.id)
        if not result.is_preview:
            self._on_settled(stored.id)

    def _write(self, plan: Plan, entry: ResendEntry, stored: StoredDocument) -> None:
        store, name, candidate = self._store, self._name, plan.candidates[entry]
        stored, translation = self._marked(stored, candidate, plan.history.end), candidate.translation
        if entry.is_retry:
            self._retry(plan, candidate, stored)
        elif plan.is_sent(candidate):
            if translation is None and not self._service.accepts_unmapped(name):
                translation = Translation(maps=())  # it is dead-lettered, and never sent unmapped
            may_miss = self._may_miss and any(
                other in self._rules.destinations and not store.queues[other].is_internal
                for other in stored.destinations
            )
            store.replay(
                stored, name, translation=translation, may_miss=may_miss, ignores_max=self._must_continue
            )
            if store.missed.has(name, stored.id):
                self._service.trail.record_miss(stored.id, name)
        elif plan.is_routed(candidate) and not candidate.is_received and plan.history.is_untried(stored.id):
            store.set_aside(stored, name, held_note(candidate.outdated), translation)

    def _retry(self, plan: Plan, candidate: Candidate, stored: StoredDocument) -> None:
        store, name = self._store, self._name
        translation = stored.translations.get(name, UNMAPPED)
        if not plan.is_sent(candidate):
            note = held_note(candidate.outdated if plan.is_routed(candidate) else NO_ROUTE, stored.note)
            if note != stored.note:
                store.set_aside(stored, name, note, translation)
        elif stored.id not in store.queues[name].resent or stored.id in plan.restoring:  # never queued twice
            store.replay(
                stored, name, translation=translation.for_retry(candidate.translation, note=stored.note)
            )

    def _marked(self, stored: StoredDocument, candidate: Candidate, checked_to: Position) -> StoredDocument:
        """Return the record with the verdict, which is needed after retention has deleted the evidence."""
        fields = {key: text for key, text in stored.fields.items() if key != CHECKED_TO}
        if candidate.outdated or candidate.is_followed:
            fields[HAD_LATER_VERSION] = "true"
        elif candidate.version.subjects and candidate.version == candidate.whole:
            fields[CHECKED_TO] = f"{id_text(checked_to)} {self._name}"
        return replace(stored, fields=fields)

    def _route(self, stored: StoredDocument) -> Translation | None:
        name = self._name
        corrected_for = stored.fields.get(CORRECTED_FOR, name)  # if it was removed, this may be its new name
        is_for_another = corrected_for != name and corrected_for in self._rules.destinations
        is_excluded = is_for_another or name in excluded_by(stored.note)
        if is_excluded and not self._overrides.ignores_routes:
            return None
        return self._rules.route(self._store, stored).get(self._name)

    async def _commit(self) -> None:
        await wait_committed(self._store.journal.save_cursors(LANE), self._store)


def _arrival(entry: ResendEntry) -> tuple[Age, Position]:
    return entry.age, entry.position
