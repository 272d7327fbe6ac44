"""Answers queries, and sends objects back to who asks for them (PS3.4, annex C)."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from pydicom.dataset import Dataset
from pydicom.filereader import read_file_meta_info
from pynetdicom import AE, evt
from pynetdicom.association import Association
from pynetdicom.dimse_primitives import C_MOVE
from pynetdicom.presentation import build_context

from drivers.dicom.child.associating import SENDS_AT_ONCE, tls_arguments
from drivers.dicom.child.callers import caller_of
from drivers.dicom.child.channel import Channel, Message
from drivers.dicom.child.conversion import write_converted
from drivers.dicom.child.negotiation import CONTEXTS_MAX, Context, choose_syntax, proposals
from drivers.dicom.child.waiting import WaitingAE
from drivers.dicom.index import KEYS, LEVELS, ObjectIndex, missing
from drivers.dicom.rights import Rights
from drivers.dicom.wire.terms import (
    CANCELLED,
    DOES_NOT_FIT,
    NOT_AUTHORISED,
    PATIENT_ROOT_FIND,
    PATIENT_ROOT_GET,
    PATIENT_ROOT_MOVE,
    PENDING,
    STUDY_ROOT_FIND,
    STUDY_ROOT_GET,
    STUDY_ROOT_MOVE,
    VERIFICATION,
)

FIND: Final = (PATIENT_ROOT_FIND, STUDY_ROOT_FIND)
MOVE: Final = (PATIENT_ROOT_MOVE, STUDY_ROOT_MOVE)
GET: Final = (PATIENT_ROOT_GET, STUDY_ROOT_GET)
COUNTS: Final = {
    "NumberOfPatientRelatedStudies": ("PATIENT", "studies"),
    "NumberOfPatientRelatedSeries": ("PATIENT", "series"),
    "NumberOfPatientRelatedInstances": ("PATIENT", "objects"),
    "NumberOfStudyRelatedSeries": ("STUDY", "series"),
    "NumberOfStudyRelatedInstances": ("STUDY", "objects"),
    "NumberOfSeriesRelatedInstances": ("SERIES", "objects"),
    "ModalitiesInStudy": ("STUDY", "modalities"),
}


class Archive:
    """The objects of one source."""

    def __init__(self, channel: Channel, settings: Message, rights: Rights) -> None:
        self._rights: Final = rights
        self._channel: Final = channel
        self._index_path: Final = Path(settings["index"])
        self._destinations: Final[dict[str, tuple[str, int]]] = {
            title: (host, port) for title, host, port in settings["destinations"]
        }
        self._title: Final = settings["title"] or "GATEWAY"

    def serve(self, ae: AE) -> list[Any]:
        """The services that it adds besides C-FIND, and who handles them."""
        for sop_class in (*FIND, *MOVE, *GET):
            ae.add_supported_context(sop_class)
        return [(evt.EVT_C_MOVE, self._move), (evt.EVT_C_GET, self._get)]

    def find(self, event: evt.Event) -> Iterator[tuple[int, Dataset | None]]:
        """Answer C-FIND."""
        asked = event.identifier
        level = str(asked.get("QueryRetrieveLevel", ""))
        if not self._rights.may_search(caller_of(event)):
            yield NOT_AUTHORISED, None
            return
        if level not in LEVELS:
            yield DOES_NOT_FIT, None
            return
        keys = _keys(asked)
        self._channel.tell(
            {"tell": "search", "by": str(caller_of(event)), "places": [*filter(keys.get, keys)]}
        )
        with self._open_index() as index:
            for found in index.find(level, keys):
                if event.is_cancelled:
                    yield CANCELLED, None
                    return
                yield PENDING, _answer(asked, {**found, **_counts(index, asked, found)}, self._title)

    def _open_index(self) -> contextlib.closing[ObjectIndex]:
        """Open the index for one request: the gateway replaces a damaged file, and C-STORE needs none."""
        return contextlib.closing(ObjectIndex(self._index_path))

    def _move(self, event: evt.Event) -> Iterator[Any]:
        """To configured destinations alone: nobody may have images sent anywhere."""
        destination = self._destinations.get(str(event.move_destination).strip())
        if destination is None:
            yield None, None
            return
        documents = self._matching(event)
        if isinstance(documents, int):
            yield (*destination, {"contexts": [build_context(VERIFICATION)]})
            yield 1
            yield documents, None
            return
        contexts = self._contexts(documents)
        yield (*destination, {"contexts": contexts})
        yield len(documents)
        yield from self._objects(event, documents)

    def _get(self, event: evt.Event) -> Iterator[Any]:
        documents = self._matching(event)
        if isinstance(documents, int):
            yield 1
            yield documents, None
            return
        _send_files(event.assoc)
        yield len(documents)
        yield from self._objects(event, documents)

    def _matching(self, event: evt.Event) -> list[tuple[str, str]] | int:
        """The objects, or the status that says why there are none."""
        if not self._rights.may_search(caller_of(event)):
            return NOT_AUTHORISED
        asked = event.identifier
        level, keys = str(asked.get("QueryRetrieveLevel", "")), _keys(asked)
        if level not in LEVELS or missing(keys, level):
            return DOES_NOT_FIT
        with self._open_index() as index:
            return index.documents(keys)

    def _contexts(self, documents: list[tuple[str, str]]) -> list[Any]:
        kinds: dict[Context, None] = {}
        with self._open_index() as index:
            for _, instance in documents:
                for found in index.find("IMAGE", {"SOPInstanceUID": instance}):
                    kinds[Context(found["SOPClassUID"], found["TransferSyntaxUID"])] = None
        kinds |= dict.fromkeys(context for stored in kinds for context in proposals(stored))
        return [build_context(*context) for context in list(kinds)[:CONTEXTS_MAX]]

    def _objects(
        self, event: evt.Event, documents: list[tuple[str, str]]
    ) -> Iterator[tuple[int, Dataset | None]]:
        by = str(caller_of(event))
        if isinstance(event.request, C_MOVE):
            by = f"{str(event.move_destination).strip()}, asked by {by}"
        for document, instance in documents:
            if event.is_cancelled:
                yield CANCELLED, None
                return
            answer = self._channel.ask({"ask": "fetch", "document": document, "by": by})
            if "path" not in answer:
                yield PENDING, instance  # type: ignore[misc]  # no data set: counted as failed, and the next one follows
                continue
            path = Path(answer["path"])
            try:
                yield PENDING, StoredObject(path, instance)
            finally:
                with contextlib.suppress(OSError):
                    path.unlink()


def _counts(index: ObjectIndex, asked: Dataset, found: Mapping[str, str]) -> dict[str, str]:
    """Return the requested counts. Each covers its own level, whatever the level of the query."""
    wanted = {name: source for name, source in COUNTS.items() if name in asked}
    levels = {level for level, _ in wanted.values()}
    totals = {level: index.totals(level, found) for level in levels}
    return {name: totals[level][total] for name, (level, total) in wanted.items()}


class StoredObject(Dataset):
    """Stands for a file that is sent as it is, piece by piece."""

    def __init__(self, path: Path, instance: str) -> None:
        super().__init__()
        self.path = path
        self.SOPInstanceUID = instance  # by which the library names what failed


class ArchiveAE(WaitingAE):
    """Its associations send `StoredObject` from the disk, and are encrypted where those of callers are."""

    def __init__(self, ae_title: str, tls: dict[str, str] | None) -> None:
        super().__init__(ae_title)
        self._tls: Final = tls

    def associate(self, addr: Any, port: int, *args: Any, **kwargs: Any) -> Association:
        """As the library's."""
        kwargs["tls_args"] = tls_arguments(self._tls, str(addr))
        kwargs["evt_handlers"] = [SENDS_AT_ONCE, *(kwargs.get("evt_handlers") or ())]
        association = super().associate(addr, port, *args, **kwargs)
        _send_files(association)
        return association


def _send_files(association: Association) -> None:
    """Let `send_c_store` take a `StoredObject`."""
    send: Callable[..., Dataset] = type(association).send_c_store.__get__(association)

    def send_stored(dataset: Any, **options: Any) -> Dataset:
        if not isinstance(dataset, StoredObject):
            return send(dataset, **options)
        meta = read_file_meta_info(dataset.path)
        stored = Context(str(meta.MediaStorageSOPClassUID), str(meta.TransferSyntaxUID))
        syntax = choose_syntax(association, stored)
        if syntax is None or syntax == stored.syntax:  # without a context, the library counts a failure
            return send(dataset.path, **options)
        copy = dataset.path.with_suffix(".converted")
        try:
            write_converted(dataset.path, copy, syntax)
            return send(copy, **options)
        finally:
            copy.unlink(missing_ok=True)

    vars(association)["send_c_store"] = send_stored


def _keys(asked: Dataset) -> dict[str, str]:
    """What the request names, by keyword."""
    return {name: "\\".join(_texts(asked[name].value)) for name in KEYS if name in asked}


def _texts(value: Any) -> list[str]:
    if value is None or value == "":
        return []
    return (
        [str(one) for one in value]
        if isinstance(value, list | tuple) or hasattr(value, "append")
        else [str(value)]
    )


def _answer(asked: Dataset, found: Any, title: str) -> Dataset:
    """The attributes that were asked for, as far as they are known."""
    answer = Dataset()
    for element in asked:
        name = element.keyword
        if name in found:
            setattr(answer, name, found[name])
    answer.QueryRetrieveLevel = asked.QueryRetrieveLevel
    answer.RetrieveAETitle = title
    answer.SpecificCharacterSet = "ISO_IR 192"
    return answer
