"""Decides which of the selected documents may be sent to a destination. It writes nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

import msgspec

from gateway.core.documents.document_subjects import SubjectType
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument, id_text
from gateway.features.documents.resending.ages import Age, age_of
from gateway.features.documents.resending.evidence import Evidence
from gateway.features.documents.resending.reading import ResendEntry, entry_of, position_before
from gateway.features.documents.resending.receiver import ReceiverHistory
from gateway.features.documents.resending.subjects import VersionReader
from gateway.features.documents.resending.versions import LatestVersions, ReusedNumbers, Version
from gateway.features.documents.storage.decisions import (
    LATER_ELSEWHERE,
    LATER_UNKNOWN,
    SUPERSEDED_AT_IMPORT,
    Overrides,
)
from gateway.features.documents.translation import Translation


class Candidate(msgspec.Struct, kw_only=True):
    """A selected document, and what the gate has found out about it."""

    version: Version  # of what is resent
    whole: Version  # including the parts that were delivered
    type: str
    size_bytes: int
    translation: Translation | None  # None if no route selects it
    evidence_after: Position  # see `ReceiverHistory.evidence_after`
    is_remainder: bool  # only its undelivered parts are resent
    outdated: str = ""  # the reason, if it is
    is_partly_current: bool = False  # it is outdated, but the later versions do not replace all of it
    is_received: bool = False  # the receiver already has it
    is_followed: bool = False  # the receiver has a later version, which is resent after it

    @property
    def is_needed(self) -> bool:
        """Whether it is outdated, but has current parts that the receiver lacks."""
        return self.is_partly_current and (self.is_remainder or not self.is_received)


class Plan:
    """The decisions for one batch of documents."""

    def __init__(
        self,
        history: ReceiverHistory,
        evidence: Evidence,
        reader: VersionReader,
        route: Callable[[StoredDocument], Translation | None],
        overrides: Overrides,
    ) -> None:
        self.history: Final = history
        self.candidates: Final[dict[ResendEntry, Candidate]] = {}  # oldest first
        # the IDs that must be resent, because an earlier version is resent before them
        self.restoring: Final[set[Position]] = set()
        # those of them that a receiver may ignore as repetitions, although the earlier version is new to it
        self.repeated: Final[set[Position]] = set()
        self._evidence: Final = evidence
        self._reader: Final = reader.with_salt(evidence.salt)
        self._route: Final = route
        self._overrides: Final = overrides
        self._aliases: Final = evidence.aliases
        self._corrections: Final[dict[Position, Age]] = {}  # ID of an original → its latest corrected copy
        self._arrivals = LatestVersions((), self._aliases)

    def decide(self, records: Iterable[tuple[ResendEntry, StoredDocument | None]]) -> None:
        """Fill `candidates` from the selected records, which must be in order of arrival. Blocks."""
        self.candidates.update((entry, self._candidate(entry, stored)) for entry, stored in records if stored)
        if not self.candidates:
            return
        versions = [candidate.version for candidate in self.candidates.values()]
        types = {subject.type for version in versions for subject in version.subjects}
        if types - {SubjectType.IMAGE}:
            # An edit may be newer than the index, and change the numbers of a merge.
            is_edited = any(map(self._reader.may_edit, {item.type for item in self.candidates.values()}))
            after = (0, 0) if is_edited else self._evidence.merges_to
            self._reader.read_aliases(self.history.records(after), self._aliases)
        standing = LatestVersions(versions, self._aliases)  # what the receiver has and does not get again
        numbers = ReusedNumbers(versions)
        self._read_history(standing, numbers, oldest=versions[0].age, has_subjects=bool(types))
        resent, deleted_to = LatestVersions(versions, self._aliases), self.history.deleted_to()
        for candidate in reversed(self.candidates.values()):
            version = candidate.version
            harm = self._why_harmful(version, numbers)
            candidate.outdated = harm or _describe_later(version, standing) or candidate.outdated
            candidate.is_partly_current = not harm and _is_partly_current(version, standing)
            is_deleted = candidate.evidence_after < deleted_to
            is_restored = bool(version.subjects) and candidate.evidence_after < self.history.restored_at
            is_unknown = is_restored or (is_deleted and self._evidence.compared_to(version) < deleted_to)
            if is_unknown and not candidate.outdated:
                candidate.outdated = LATER_UNKNOWN
            standing.link_orders(version)
            following = resent.later(version)
            candidate.is_followed = bool(following)
            if self.is_sent(candidate):
                self.restoring.update(age.id for age in following.values())
                self.repeated.update(age.id for age in following.values() if not candidate.is_received)
            if candidate.is_received:
                is_repeated = self.is_sent(candidate) and not candidate.is_remainder
                (resent if is_repeated else standing).add(candidate.whole)
        self._arrivals = LatestVersions(versions, self._aliases)

    def later_versions(self, candidates: Iterable[Candidate]) -> Iterator[ResendEntry]:
        """Yield the unselected later versions that the receiver has, and theirs in turn. Blocks."""
        selected = {entry.age.id for entry in self.candidates}
        versions = sorted((candidate.version for candidate in candidates), key=lambda version: version.age)
        seen = {version.age.id for version in versions}
        while versions:
            watched, found = LatestVersions(versions, self._aliases), list[Version]()
            for stored in self._received(versions[0].age):
                version = self._reader.version(stored, age_of(stored))
                if stored.id not in seen and watched.is_later(version):
                    seen.add(stored.id)
                    found.append(version)
                    if stored.id not in selected:
                        yield entry_of(stored)
            versions = sorted(found, key=lambda version: version.age)

    def is_routed(self, candidate: Candidate) -> bool:
        """Return whether a route or an override selects the candidate."""
        return candidate.translation is not None or self._overrides.ignores_routes

    def is_sent(self, candidate: Candidate) -> bool:
        """Return whether the candidate passes the gate."""
        return self.is_routed(candidate) and (not candidate.outdated or self._overrides.sends_outdated)

    def add_arrivals(self, records: Iterable[StoredDocument], queued: Iterable[StoredDocument]) -> None:
        """Consider records that are newer than `history`. `queued` are those for this destination.

        Blocks if a document is in the spool.
        """
        self._reader.read_aliases(records, self._aliases)
        for stored in queued:
            self._arrivals.add(self._reader.version(stored, age_of(stored)))

    def why_overtaken(self, candidate: Candidate) -> str:
        """Return the reason if one of the arrivals outdates the candidate, otherwise an empty string."""
        return _describe_later(candidate.version, self._arrivals)

    def _candidate(self, entry: ResendEntry, stored: StoredDocument) -> Candidate:
        version = self._reader.version(stored, age_of(stored))
        is_remainder = entry.is_retry and any(item.parts for item in stored.translations.values())
        return Candidate(
            version=self._reader.remainder(stored, version) if is_remainder else version,
            whole=version,
            type=stored.document.type,
            size_bytes=stored.document.size_bytes,
            translation=self._route(stored),
            evidence_after=self.history.evidence_after(stored, version),
            is_remainder=is_remainder,
            outdated=LATER_ELSEWHERE if SUPERSEDED_AT_IMPORT in stored.fields else "",
        )

    def _received(self, oldest: Age) -> Iterator[StoredDocument]:
        after = max((0, 0), position_before(oldest.anchor))
        return self.history.documents(after, lambda stored: self._route(stored) is not None)

    def _read_history(
        self, standing: LatestVersions, numbers: ReusedNumbers, *, oldest: Age, has_subjects: bool
    ) -> None:
        by_id: dict[Position, list[Candidate]] = {}
        for entry, candidate in self.candidates.items():
            by_id.setdefault(entry.age.id, []).append(candidate)

        def add(age: Age, read: Callable[[], Version]) -> None:
            if age.anchor != age.id and not age.received_ns:  # a corrected copy
                self._corrections[age.anchor] = max(age, self._corrections.get(age.anchor, age))
            if age.id in by_id:
                for candidate in by_id[age.id]:
                    candidate.is_received = True
                    numbers.add(candidate.version)
            elif has_subjects and age > oldest:
                version = read()
                standing.add(version)
                numbers.add(version)

        for indexed in self._evidence.versions:
            add(indexed.age, indexed._replace)
        for stored in self._received(oldest):
            add(age := age_of(stored), partial(self._reader.version, stored, age))

    def _why_harmful(self, version: Version, numbers: ReusedNumbers) -> str:
        """Return the reason if resending the later versions would not undo the document's effect."""
        # A corrected copy may name another patient, so resending it would not undo its original.
        age = version.age
        correction = self._corrections.get(age.id if age.received_ns else age.anchor)
        if correction is not None and correction > age:
            return f"the receiver has the corrected copy {id_text(correction.id)}"
        if later := numbers.reused.get(age):
            return f"the patient number that it retires is in use again in {id_text(later.id)}"
        return ""


def _describe_later(version: Version, latest: LatestVersions) -> str:
    later = latest.later(version)
    if not later:
        return ""
    subject = max(later, key=later.__getitem__)
    reason = f"the receiver has a later version of the {subject.type.value} in {id_text(later[subject].id)}"
    return f"{reason}, but other parts are still current" if _is_partly_current(version, latest) else reason


def _is_partly_current(version: Version, latest: LatestVersions) -> bool:
    later, replaced = latest.later(version), latest.replaced(version)
    has_merge = any(item.former_patient or item.former_visit for item in later)  # no update replaces that
    return has_merge or (
        bool(later) and any(item not in replaced for item in version.edited or version.subjects)
    )
