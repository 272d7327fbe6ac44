"""Queries an archive for studies and retrieves them to the gateway (C-GET) or to a third party (C-MOVE).

See PS3.4, annex C.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from pydicom.dataset import Dataset
from pydicom.uid import UID, AllTransferSyntaxes, ExplicitVRLittleEndian, ImplicitVRLittleEndian
from pynetdicom import AE, StoragePresentationContexts, build_role, evt
from pynetdicom.association import Association
from pynetdicom.presentation import PresentationContext, build_context

from drivers.dicom.child.associating import NO_DELAY_HANDLER, association_failure
from drivers.dicom.wire.terms import (
    CANCELLED,
    PENDING_STATUSES,
    STUDY_ROOT_FIND,
    STUDY_ROOT_GET,
    STUDY_ROOT_MOVE,
)

LEVELS: Final = {"SOPInstanceUID": "IMAGE", "SeriesInstanceUID": "SERIES", "StudyInstanceUID": "STUDY"}
"""The retrieve level for each unique key, most specific first."""
RETURN_KEYS: Final = (
    "StudyInstanceUID", "StudyDate", "StudyTime", "StudyDescription", "ModalitiesInStudy",
    "PatientID", "IssuerOfPatientID", "PatientBirthDate",
)  # fmt: skip
CONTEXTS_MAX: Final = 126
# Limit (DICOM): Studies that an archive returns for one search before a retrieval.
# Beyond: The association is aborted and the retrieval fails.
STUDIES_MAX: Final = 10_000
_IMAGES_MAX: Final = 1_000_000  # per study; the responses are not kept
# Limit (DICOM): Time for which an archive may report a retrieval as pending without finishing an object.
# Beyond: The association is aborted and the retrieval fails.
STALLED_S_MAX: Final = 4 * 3600
FAILURES: Final = {
    0xA701: "it cannot calculate the number of matches",
    0xA702: "it could not send the objects",
    0xA801: "it does not know the move destination",
    0xA900: "it does not understand the request",
    0x0122: "it does not support this service",
    0x0124: "it did not authorise the request",
}
"""Descriptions of the failure statuses in PS3.4, C.4.2.1.5 and C.4.3.1.4."""


class FetchError(Exception):
    """A query or retrieval failed. The message is for users and contains no patient data."""


class Archive(NamedTuple):
    """The address, AE title and TLS arguments of an archive."""

    host: str
    port: int
    title: str
    tls: tuple[Any, str] | None = None


class Progress(NamedTuple):
    """The numbers of sent, failed and remaining objects in a retrieval."""

    sent: int
    failed: int
    left: int


Proceed = Callable[[Progress], bool]
"""A callback that is called after each object. Returning False cancels the retrieval (C-CANCEL)."""


def find_studies(ae: AE, archive: Archive, keys: Mapping[str, str]) -> list[Dataset]:
    """Return all matching studies, newest first. Raises `FetchError`."""
    query = Dataset()
    query.QueryRetrieveLevel = "STUDY"
    for name in dict.fromkeys((*RETURN_KEYS, *keys)):
        setattr(query, name, keys.get(name, ""))
    with _open_association(ae, archive, [build_context(STUDY_ROOT_FIND)]) as association:
        studies = []
        for status, study in _find(association, query, STUDIES_MAX):
            if status.get("Status") in PENDING_STATUSES and study is not None:
                studies.append(study)
            else:
                _check(status)
    return sorted(
        studies, key=lambda result: f"{result.get('StudyDate')}{result.get('StudyTime')}", reverse=True
    )


def _find(association: Association, query: Dataset, matches_max: int) -> Iterator[tuple[Dataset, Any]]:
    """Yield the responses to a C-FIND. Raises `FetchError` after `matches_max` matches."""
    for count, (status, match) in enumerate(association.send_c_find(query, STUDY_ROOT_FIND), start=1):
        if count > matches_max and status.get("Status") in PENDING_STATUSES:
            association.abort()
            raise FetchError(f"it returned more than {matches_max:,} matches: narrow the search")
        yield status, match


def fetch(
    ae: AE,
    archive: Archive,
    keys: Mapping[str, str],
    *,
    to: str | Callable[[evt.Event], int],
    proceed: Proceed = lambda _progress: True,
) -> Progress:
    """Retrieve the study, series or instance whose UIDs are in `keys`. Raises `FetchError`.

    `to` is the destination AE title for C-MOVE, or a C-STORE handler for C-GET that returns each object's
    status.
    """
    query = Dataset()
    query.QueryRetrieveLevel = next(level for name, level in LEVELS.items() if keys.get(name))
    for name in LEVELS:
        if keys.get(name):
            setattr(query, name, keys[name])
    if isinstance(to, str):
        with _open_association(ae, archive, [build_context(STUDY_ROOT_MOVE)]) as association:
            try:
                return _track_retrieval(
                    association, association.send_c_move(query, to, STUDY_ROOT_MOVE), STUDY_ROOT_MOVE, proceed
                )
            except FetchError as error:
                raise FetchError(f"{error}: check that it knows {to} and its address") from None
    classes = _storage_contexts(ae, archive, keys)
    with _open_association(ae, archive, [build_context(STUDY_ROOT_GET), *classes], to) as association:
        return _track_retrieval(
            association, association.send_c_get(query, STUDY_ROOT_GET), STUDY_ROOT_GET, proceed
        )


def _track_retrieval(
    association: Association, responses: Iterator[tuple[Dataset, Any]], model: str, proceed: Proceed
) -> Progress:
    progress, is_cancelled = Progress(0, 0, 0), False
    finished, finished_s = 0, time.monotonic()
    for status, _ in responses:
        count = [
            int(status.get(f"NumberOf{name}Suboperations") or 0)
            for name in ("Completed", "Warning", "Failed", "Remaining")
        ]
        if any(count):
            progress = Progress(count[0] + count[1], count[2], count[3])
        if progress.sent + progress.failed > finished:
            finished, finished_s = progress.sent + progress.failed, time.monotonic()
        if status.get("Status") not in PENDING_STATUSES:
            if not progress.failed:  # partial failures are reported as a count, not as an error
                _check(status)
        elif time.monotonic() - finished_s > STALLED_S_MAX:
            association.abort()
            raise FetchError(f"it completed no object in {STALLED_S_MAX / 3600:g} h")
        elif not proceed(progress) and not is_cancelled:
            association.send_c_cancel(1, query_model=model)
            is_cancelled = True
    return progress


def _storage_contexts(ae: AE, archive: Archive, keys: Mapping[str, str]) -> list[PresentationContext]:
    """Return the storage contexts to propose for a C-GET.

    If the SOP classes are known, each transfer syntax gets its own context so that nothing has to be
    converted.
    """
    query = Dataset()
    query.QueryRetrieveLevel, query.SOPClassUID, query.SOPInstanceUID = "IMAGE", "", ""
    for name in LEVELS:
        setattr(query, name, keys.get(name, ""))
    sop_classes: dict[str, None] = {}
    with _open_association(ae, archive, [build_context(STUDY_ROOT_FIND)]) as association:
        for status, image in _find(association, query, _IMAGES_MAX):
            if status.get("Status") in PENDING_STATUSES and image is not None and image.get("SOPClassUID"):
                sop_classes[str(image.SOPClassUID)] = None
    uncompressed: list[str | UID] = [ExplicitVRLittleEndian, ImplicitVRLittleEndian]
    if not sop_classes:
        return [
            build_context(str(context.abstract_syntax), uncompressed)
            for context in StoragePresentationContexts
        ]
    others = [candidate for candidate in AllTransferSyntaxes if candidate not in uncompressed]
    contexts = [build_context(sop_class, uncompressed) for sop_class in sop_classes]
    contexts += [build_context(sop_class, syntax) for syntax in others for sop_class in sop_classes]
    return contexts[:CONTEXTS_MAX]


@contextmanager
def _open_association(
    ae: AE,
    archive: Archive,
    contexts: list[PresentationContext],
    store: Callable[[evt.Event], int] | None = None,
) -> Iterator[Association]:
    roles = {str(context.abstract_syntax): None for context in contexts[1:]}
    association = ae.associate(
        archive.host,
        archive.port,
        contexts=contexts,
        ae_title=archive.title,
        ext_neg=[build_role(sop_class, scp_role=True) for sop_class in roles],
        evt_handlers=[NO_DELAY_HANDLER, *([(evt.EVT_C_STORE, store)] if store is not None else [])],
        tls_args=archive.tls,
    )
    if not association.is_established:
        raise FetchError(
            association_failure(association, ae.ae_title, archive.title, with_tls=archive.tls is not None)
        )
    try:
        if not any(
            context.abstract_syntax == contexts[0].abstract_syntax
            for context in association.accepted_contexts
        ):
            raise FetchError(FAILURES[0x0122])
        yield association
    finally:
        association.release()


def _check(status: Dataset) -> None:
    code = status.get("Status")
    if code is None:
        raise FetchError("timed out waiting for a response")
    if code is not None and code >> 12 == 0xC:
        raise FetchError(f"it was unable to process the request ({code:04X})")
    if code and code != CANCELLED and code >> 12 != 0xB:
        raise FetchError(FAILURES.get(code, f"it responded with status {code:04X}"))
