"""The Query/Retrieve SCP: responds to queries and sends stored objects to the requester (PS3.4, annex C)."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, Final

from pydicom.dataelem import DataElement
from pydicom.dataset import Dataset
from pynetdicom import AE, evt
from pynetdicom.association import Association

from drivers.dicom.child.associating import NO_DELAY_HANDLER, tls_arguments
from drivers.dicom.child.callers import caller_of
from drivers.dicom.child.channel import Channel, Message
from drivers.dicom.child.retrieval import MoveDestination, RefusalError, Retrieval, StoredObjects
from drivers.dicom.child.waiting import WaitingAE
from drivers.dicom.index import ObjectIndex
from drivers.dicom.index_queries import PATIENT_COUNTS, IndexQueries, Selection, patient_key
from drivers.dicom.matching import ISSUER, KEYS, UNIQUE_KEYS, is_universal
from drivers.dicom.rights import Rights
from drivers.dicom.wire.terms import (
    CANCELLED,
    DOES_NOT_MATCH_CLASS,
    NOT_AUTHORISED,
    OUT_OF_RESOURCES,
    PATIENT_ROOT_FIND,
    PATIENT_ROOT_GET,
    PATIENT_ROOT_MOVE,
    PENDING,
    PENDING_WITH_UNSUPPORTED_KEYS,
    STUDY_ROOT_FIND,
    STUDY_ROOT_GET,
    STUDY_ROOT_MOVE,
)
from gateway.core.errors import StorageError

FIND: Final = (PATIENT_ROOT_FIND, STUDY_ROOT_FIND)
MOVE: Final = (PATIENT_ROOT_MOVE, STUDY_ROOT_MOVE)
GET: Final = (PATIENT_ROOT_GET, STUDY_ROOT_GET)
_ONLINE: Final = {"InstanceAvailability": "ONLINE"}
# PS3.4, tables C.4-2 and C.4-3
_UNABLE_TO_MATCH, _DESTINATION_UNKNOWN, _UNABLE_TO_PROCESS = 0xA701, 0xA801, 0xC000


class Archive:
    """The Query/Retrieve service for the stored objects of one source."""

    def __init__(self, channel: Channel, settings: Message, rights: Rights) -> None:
        self._rights: Final = rights
        self._channel: Final = channel
        self._index_path: Final = Path(settings["index"])
        self._destinations: Final = {
            title: MoveDestination(title, host, port) for title, host, port in settings["destinations"]
        }
        self._title: Final = settings["title"] or "GATEWAY"
        self._objects: Final = StoredObjects(channel)

    def serve(self, ae: AE) -> list[Any]:
        """Add the Query/Retrieve contexts to `ae` and return the C-MOVE and C-GET event handlers.

        These send their own responses, as `CallerAssociation` expects.
        """
        for sop_class in (*FIND, *MOVE, *GET):
            ae.add_supported_context(sop_class)
        return [(evt.EVT_C_MOVE, self._retrieve), (evt.EVT_C_GET, self._retrieve)]

    def find(self, event: evt.Event) -> Iterator[tuple[int | Dataset, Dataset | None]]:
        """Handle a C-FIND request."""
        query = event.identifier
        level = str(query.get("QueryRetrieveLevel", ""))
        if not self._rights.may_search(caller_of(event)):
            yield NOT_AUTHORISED, None
            return
        if level not in UNIQUE_KEYS:
            yield DOES_NOT_MATCH_CLASS, None
            return
        keys = _keys(query)
        self._channel.notify(
            {"tell": "search", "by": str(caller_of(event)), "places": [*filter(keys.get, keys)]}
        )
        requested, has_ignored_condition = _requested(query), _has_unsupported_key(query)
        has_patient_counts = any(name in query for name in PATIENT_COUNTS)
        try:
            with self._open_index(OUT_OF_RESOURCES) as index:
                patient_counts = cache(index.patient_counts)
                for entry in index.find(level, keys):
                    if event.is_cancelled:
                        yield CANCELLED, None
                        return
                    counts = patient_counts(*patient_key(entry)) if has_patient_counts else {}
                    response = _find_response(query, {**entry, **counts, **_ONLINE}, self._title)
                    is_whole = not has_ignored_condition and all(tag in response for tag in requested)
                    yield PENDING if is_whole else PENDING_WITH_UNSUPPORTED_KEYS, response
        except RefusalError as refusal:
            failure = Dataset()
            failure.Status, failure.ErrorComment = refusal.status, refusal.comment
            yield failure, None

    @contextlib.contextmanager
    def _open_index(self, failure_status: int) -> Iterator[IndexQueries]:
        """Wait until the index has all stored objects, and open it. Raises `RefusalError`.

        It is opened for each request, because the gateway may replace a corrupt file.
        """
        if reason := self._channel.request({"ask": "index"})["reason"]:
            raise RefusalError(failure_status, "the query index is not ready: try again later", reason)
        try:
            with contextlib.closing(ObjectIndex(self._index_path)) as index:
                yield index.queries
        except (sqlite3.Error, StorageError, OSError) as error:
            raise RefusalError(failure_status, "the query index cannot be read", str(error)) from None

    def _retrieve(self, event: evt.Event) -> None:
        """Handle a C-MOVE or C-GET request."""
        is_move = event.event == evt.EVT_C_MOVE
        title = str(event.move_destination).strip() if is_move else ""
        retrieval = Retrieval(event, self._objects, self._channel, move_to=title)
        try:
            if event.context.abstract_syntax not in (MOVE if is_move else GET):
                raise RefusalError(
                    DOES_NOT_MATCH_CLASS, "the request does not match its presentation context"
                )
            if not self._rights.may_search(caller_of(event)):
                raise RefusalError(NOT_AUTHORISED, "the caller is not listed in `query`")
            if is_move and title not in self._destinations:
                raise RefusalError(_DESTINATION_UNKNOWN, "the destination is not listed in `move_to`")
            retrieval.send(self._select(event), self._destinations.get(title))
        except RefusalError as refusal:
            retrieval.refuse(refusal)

    def _select(self, event: evt.Event) -> Selection:
        """Return the objects that a retrieve request names. Raises `RefusalError`."""
        try:
            level, keys = str(event.identifier.get("QueryRetrieveLevel", "")), _keys(event.identifier)
        except Exception as error:  # noqa: BLE001 - pydicom can raise anything
            raise RefusalError(
                DOES_NOT_MATCH_CLASS, "the request is malformed", type(error).__name__
            ) from None
        if level not in UNIQUE_KEYS:
            raise RefusalError(DOES_NOT_MATCH_CLASS, "the request has no valid QueryRetrieveLevel")
        if is_universal(keys.get(UNIQUE_KEYS[level], "")):
            raise RefusalError(DOES_NOT_MATCH_CLASS, f"the request has no {UNIQUE_KEYS[level]}")
        with self._open_index(_UNABLE_TO_MATCH) as index:
            selection = index.select(level, keys)
        texts = (keys.get(name, "") for name in (*UNIQUE_KEYS.values(), ISSUER))
        if not selection.objects and any({"*", "?"} & {*text} for text in texts if not is_universal(text)):
            raise RefusalError(DOES_NOT_MATCH_CLASS, "a retrieval cannot have wildcards")
        if selection.refusal:
            raise RefusalError(_UNABLE_TO_PROCESS, selection.refusal)
        return selection


class ArchiveAE(WaitingAE):
    """An AE whose outgoing associations use TLS if the source does."""

    def __init__(self, ae_title: str, tls: dict[str, str] | None, folder: Path | None = None) -> None:
        super().__init__(ae_title, folder=folder)
        self._tls: Final = tls

    def associate(self, addr: Any, port: int, *args: Any, **kwargs: Any) -> Association:
        """Open an association with TLS if configured, and TCP_NODELAY."""
        kwargs["tls_args"] = tls_arguments(self._tls, str(addr))
        kwargs["evt_handlers"] = [NO_DELAY_HANDLER, *(kwargs.get("evt_handlers") or ())]
        return super().associate(addr, port, *args, **kwargs)


def _keys(query: Dataset) -> dict[str, str]:
    """Return the query's matching keys by keyword."""
    return {name: "\\".join(_texts(query[name].value)) for name in KEYS if name in query}


def _requested(query: Dataset) -> list[int]:
    """Return the tags of the attributes that a query asks for."""
    return [element.tag for element in query if _is_key(element)]


def _is_key(element: DataElement) -> bool:
    return element.tag.element != 0 and not element.tag.is_private_creator


def _has_unsupported_key(query: Dataset) -> bool:
    """Return whether a query has a condition that the index cannot apply (PS3.4, C.2.2.1.3)."""
    supported = {*KEYS, "QueryRetrieveLevel", "SpecificCharacterSet"}
    return any(_is_condition(element) for element in query if element.keyword not in supported)


def _is_condition(element: DataElement) -> bool:
    if element.VR == "SQ":
        return any(_is_condition(nested) for item in element.value for nested in item)
    return _is_key(element) and not element.is_empty and bool(str(element.value).strip("*"))


def _texts(value: Any) -> list[str]:
    if value is None or value == "":
        return []
    return (
        [str(item) for item in value]
        if isinstance(value, list | tuple) or hasattr(value, "append")
        else [str(value)]
    )


def _find_response(query: Dataset, entry: Any, title: str) -> Dataset:
    """Build a C-FIND response with those requested attributes that are known."""
    response = Dataset()
    for element in query:
        name = element.keyword
        if name in entry:
            setattr(response, name, entry[name])
    response.QueryRetrieveLevel = query.QueryRetrieveLevel
    response.RetrieveAETitle = title
    response.SpecificCharacterSet = "ISO_IR 192"
    return response
