"""Reads the subjects of stored documents for the gate."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import cache, partial
from typing import Final

from gateway.core.documents.document import DOCUMENT_BYTES_MAX, AttachingKind, DocumentKind, HeadedKind
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_head import FieldSubjectKind, load_head
from gateway.core.documents.document_subjects import MergingKind, Subject, SubjectKind, SubjectType
from gateway.core.errors import LinkError, StorageError
from gateway.core.poison import isolated
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.resending.ages import Age, age_of
from gateway.features.documents.resending.aliases import Aliases
from gateway.features.documents.resending.digests import digested
from gateway.features.documents.resending.edited import EditedDocuments
from gateway.features.documents.resending.versions import Version
from gateway.features.documents.storage.spool import Spool
from gateway.features.documents.translation import read_head


class _Abilities:
    """The protocols that a document type implements. Checking them for each document would be slow."""

    def __init__(self, kind: object) -> None:
        self.subjects: Final = kind if isinstance(kind, SubjectKind) else None
        self.fields: Final = kind if isinstance(kind, FieldSubjectKind) else None
        self.merging: Final = kind if isinstance(kind, MergingKind) else None
        self.attaching: Final = kind if isinstance(kind, AttachingKind) else None
        self.has_head: Final = isinstance(kind, HeadedKind)


class SubjectReader:
    """Reads the subjects of stored documents, loading as little of each as its type allows."""

    def __init__(self, types: Mapping[str, DocumentKind], spool: Spool) -> None:
        self.abilities: Final = cache(lambda type_: _Abilities(types.get(type_)))
        self._spool: Final = spool

    def read(self, stored: StoredDocument, *, needs_all_numbers: bool = False) -> Sequence[Subject]:
        """Return a document's subjects. May block. Raises `ValueError` or `StorageError`."""
        document = stored.document
        kind = self.abilities(document.type)
        indexed = None if needs_all_numbers else kind.fields
        if indexed and (subjects := indexed.subjects_of_fields(stored.fields)) is not None:
            return subjects
        return self.parse(document.type, document.size_bytes, partial(self._spool.read, document))

    def may_merge(self, stored: StoredDocument) -> bool:
        """Return False if a document is certainly no merge or move. It neither parses nor blocks."""
        kind, data = self.abilities(stored.document.type).merging, stored.document.data
        return kind is not None and (data is None or kind.may_merge(data))

    def parse(self, type_: str, size_bytes: int, load: Callable[[int], bytes]) -> Sequence[Subject]:
        """Return the subjects of any content, like `read`. `load` is as for `load_head`."""
        kind = self.abilities(type_)
        if kind.subjects is None:
            return ()
        if kind.has_head:
            return kind.subjects.subjects(load_head(kind.subjects, size_bytes, load))
        if size_bytes <= DOCUMENT_BYTES_MAX:
            return kind.subjects.subjects(load(0))
        if kind.attaching is None:
            raise ValueError("the document is too large to be parsed")
        return kind.subjects.subjects(kind.attaching.without_attachments(load(0)))


class VersionReader:
    """Derives versions and aliases from stored documents. Its methods block for documents in the spool."""

    def __init__(
        self,
        types: Mapping[str, DocumentKind],
        spool: Spool,
        unreadable: set[Position],
        edited: EditedDocuments,
    ) -> None:
        """`unreadable` receives the IDs of the documents whose subjects cannot be read."""
        self._reader: Final = SubjectReader(types, spool)
        self._unreadable: Final = unreadable
        self._edited: Final = edited
        self._salt: bytes | None = None

    def with_salt(self, salt: bytes) -> VersionReader:
        """Return a reader whose subjects are `digested`, and so comparable with those of the index."""
        reader = copy(self)
        reader._salt = salt  # noqa: SLF001 - a copy of this reader
        return reader

    def may_edit(self, type_: str) -> bool:
        """Return whether a route to the destination edits documents of a type."""
        return self._edited.may_edit(type_)

    def version(self, stored: StoredDocument, age: Age) -> Version:
        """Return a document with those of its subjects that can have later versions.

        The unedited subjects count too, because another version may have been sent without the edit.
        """
        edited = self._edited_subjects(stored, self._edited.contents)
        subjects = dict.fromkeys([*self._versioned(self._subjects(stored)), *edited])
        return Version(age, stored.document.digest, tuple(subjects), edited)

    def remainder(self, stored: StoredDocument, whole: Version) -> Version:
        """Return a partly delivered document without the subjects that a retry is known to omit."""
        remaining = self._edited_subjects(stored, self._edited.undelivered)
        if not remaining:
            return whole
        delivered = set(whole.edited).difference(remaining)
        subjects = tuple(subject for subject in whole.subjects if subject not in delivered)
        return whole._replace(subjects=subjects, edited=remaining)

    def read_aliases(self, records: Iterable[StoredDocument], aliases: Aliases) -> None:
        """Add the merges and moves in these records to `aliases`, whatever their destinations."""
        for stored in filter(self._reader.may_merge, records):
            for subject in self.merges(stored):
                aliases.learn(subject)

    def merges(self, stored: StoredDocument) -> Iterator[Subject]:
        """Yield the subjects of a document that have a former patient or visit."""
        subjects = self.version(stored, age_of(stored)).subjects
        return (subject for subject in subjects if subject.former_patient or subject.former_visit)

    def _edited_subjects(
        self, stored: StoredDocument, edit: Callable[[StoredDocument], Iterable[Content]]
    ) -> tuple[Subject, ...]:
        type_ = stored.document.type
        if self._reader.abilities(type_).has_head:  # too large to be edited for a comparison
            return ()
        try:
            with isolated(ValueError, StorageError, OSError, LinkError):
                return self._versioned(
                    subject
                    for content in edit(stored)
                    for subject in self._reader.parse(type_, content.size_bytes, partial(read_head, content))
                )
        except (ValueError, StorageError, LinkError):
            return ()  # it is compared unedited; sending reports an edit that fails

    def _subjects(self, stored: StoredDocument) -> Sequence[Subject]:
        try:
            with isolated(ValueError, StorageError, OSError):
                return self._reader.read(stored)
        except (ValueError, StorageError):  # the error text may contain patient data
            self._unreadable.add(stored.id)
            return ()

    def _versioned(self, subjects: Iterable[Subject]) -> tuple[Subject, ...]:
        salt = self._salt
        return tuple(
            dict.fromkeys(
                subject if salt is None else digested(subject, salt)
                for subject in subjects
                if subject.type is not SubjectType.MENTION
            )
        )
