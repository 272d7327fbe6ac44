"""Searches an archive for studies, and has it send them: here (C-GET), or to somebody else (C-MOVE).

PS3.4, annex C.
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

from drivers.dicom.child.associating import SENDS_AT_ONCE, refusal
from drivers.dicom.wire.terms import (
    CANCELLED,
    MORE_FOLLOWS,
    STUDY_ROOT_FIND,
    STUDY_ROOT_GET,
    STUDY_ROOT_MOVE,
)

LEVELS: Final = {"SOPInstanceUID": "IMAGE", "SeriesInstanceUID": "SERIES", "StudyInstanceUID": "STUDY"}
"""What is fetched, by the most exact key that a request has."""
ASKED: Final = (
    "StudyInstanceUID", "StudyDate", "StudyTime", "StudyDescription", "ModalitiesInStudy",
    "PatientID", "IssuerOfPatientID", "PatientBirthDate",
)  # fmt: skip
CONTEXTS_MAX: Final = 126
# Limit (DICOM): Studies that an archive returns for one search before a retrieval.
# Beyond: The association is aborted and the retrieval fails.
STUDIES_MAX: Final = 10_000
_IMAGES_MAX: Final = 1_000_000  # in one study; they are not kept
# Limit (DICOM): Time for which an archive may report a retrieval as pending without finishing an object.
# Beyond: The association is aborted and the retrieval fails.
STALLED_S_MAX: Final = 4 * 3600
FAILURES: Final = {
    0xA701: "it cannot count what matches",
    0xA702: "it could not send the objects",
    0xA801: "it does not know to whom the objects are to go",
    0xA900: "it does not understand the request",
    0x0122: "it does not offer this",
    0x0124: "it does not allow this",
}
"""PS3.4, C.4.2.1.5 and C.4.3.1.4."""


class FetchError(Exception):
    """Why an archive gave nothing, for people; without patients' data."""


class Archive(NamedTuple):
    """Where to ask."""

    host: str
    port: int
    title: str
    tls: tuple[Any, str] | None = None


class Progress(NamedTuple):
    """How many objects of a study were sent."""

    sent: int
    failed: int
    left: int


Proceed = Callable[[Progress], bool]
"""Asked after each object; False: no more (C-CANCEL)."""


def find_studies(ae: AE, archive: Archive, keys: Mapping[str, str]) -> list[Dataset]:
    """All that match, the newest first. Raises `FetchError`."""
    asked = Dataset()
    asked.QueryRetrieveLevel = "STUDY"
    for name in dict.fromkeys((*ASKED, *keys)):
        setattr(asked, name, keys.get(name, ""))
    with _associated(ae, archive, [build_context(STUDY_ROOT_FIND)]) as association:
        found = []
        for status, study in _find(association, asked, STUDIES_MAX):
            if status.get("Status") in MORE_FOLLOWS and study is not None:
                found.append(study)
            else:
                _check(status)
    return sorted(found, key=lambda one: f"{one.get('StudyDate')}{one.get('StudyTime')}", reverse=True)


def _find(association: Association, query: Dataset, matches_max: int) -> Iterator[tuple[Dataset, Any]]:
    """Yield the responses to a C-FIND. Raises `FetchError` after `matches_max` matches."""
    for count, (status, match) in enumerate(association.send_c_find(query, STUDY_ROOT_FIND), start=1):
        if count > matches_max and status.get("Status") in MORE_FOLLOWS:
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
    """A study, or a part of it: `keys` has its UIDs. Raises `FetchError`.

    `to`: the AE title that gets it, or who stores what comes here, and returns the status of each object.
    """
    asked = Dataset()
    asked.QueryRetrieveLevel = next(level for name, level in LEVELS.items() if keys.get(name))
    for name in LEVELS:
        if keys.get(name):
            setattr(asked, name, keys[name])
    if isinstance(to, str):
        with _associated(ae, archive, [build_context(STUDY_ROOT_MOVE)]) as association:
            try:
                return _follow(
                    association, association.send_c_move(asked, to, STUDY_ROOT_MOVE), STUDY_ROOT_MOVE, proceed
                )
            except FetchError as error:
                raise FetchError(f"{error}: see whether it knows {to}, and its address") from None
    classes = _classes(ae, archive, keys)
    with _associated(ae, archive, [build_context(STUDY_ROOT_GET), *classes], to) as association:
        return _follow(association, association.send_c_get(asked, STUDY_ROOT_GET), STUDY_ROOT_GET, proceed)


def _follow(
    association: Association, answers: Iterator[tuple[Dataset, Any]], model: str, proceed: Proceed
) -> Progress:
    progress, is_cancelled = Progress(0, 0, 0), False
    finished, finished_s = 0, time.monotonic()
    for status, _ in answers:
        count = [
            int(status.get(f"NumberOf{name}Suboperations") or 0)
            for name in ("Completed", "Warning", "Failed", "Remaining")
        ]
        if any(count):
            progress = Progress(count[0] + count[1], count[2], count[3])
        if progress.sent + progress.failed > finished:
            finished, finished_s = progress.sent + progress.failed, time.monotonic()
        if status.get("Status") not in MORE_FOLLOWS:
            if not progress.failed:  # else it says how many, and that is no reason to give up the others
                _check(status)
        elif time.monotonic() - finished_s > STALLED_S_MAX:
            association.abort()
            raise FetchError(f"it finished no object in {STALLED_S_MAX / 3600:g} h")
        elif not proceed(progress) and not is_cancelled:
            association.send_c_cancel(1, query_model=model)
            is_cancelled = True
    return progress


def _classes(ae: AE, archive: Archive, keys: Mapping[str, str]) -> list[PresentationContext]:
    """In which form objects may come. Of few classes each syntax is offered alone: nothing is converted."""
    asked = Dataset()
    asked.QueryRetrieveLevel, asked.SOPClassUID, asked.SOPInstanceUID = "IMAGE", "", ""
    for name in LEVELS:
        setattr(asked, name, keys.get(name, ""))
    found: dict[str, None] = {}
    with _associated(ae, archive, [build_context(STUDY_ROOT_FIND)]) as association:
        for status, image in _find(association, asked, _IMAGES_MAX):
            if status.get("Status") in MORE_FOLLOWS and image is not None and image.get("SOPClassUID"):
                found[str(image.SOPClassUID)] = None
    plain: list[str | UID] = [ExplicitVRLittleEndian, ImplicitVRLittleEndian]
    if not found:
        return [build_context(str(one.abstract_syntax), plain) for one in StoragePresentationContexts]
    others = [one for one in AllTransferSyntaxes if one not in plain]
    contexts = [build_context(one, plain) for one in found]
    contexts += [build_context(one, syntax) for syntax in others for one in found]
    return contexts[:CONTEXTS_MAX]


@contextmanager
def _associated(
    ae: AE,
    archive: Archive,
    contexts: list[PresentationContext],
    store: Callable[[evt.Event], int] | None = None,
) -> Iterator[Association]:
    roles = {str(one.abstract_syntax): None for one in contexts[1:]}
    association = ae.associate(
        archive.host,
        archive.port,
        contexts=contexts,
        ae_title=archive.title,
        ext_neg=[build_role(one, scp_role=True) for one in roles],
        evt_handlers=[SENDS_AT_ONCE, *([(evt.EVT_C_STORE, store)] if store is not None else [])],
        tls_args=archive.tls,
    )
    if not association.is_established:
        raise FetchError(refusal(association, ae.ae_title, archive.title, with_tls=archive.tls is not None))
    try:
        if not any(
            one.abstract_syntax == contexts[0].abstract_syntax for one in association.accepted_contexts
        ):
            raise FetchError(FAILURES[0x0122])
        yield association
    finally:
        association.release()


def _check(status: Dataset) -> None:
    found = status.get("Status")
    if found is None:
        raise FetchError("no answer in time")
    if found is not None and found >> 12 == 0xC:
        raise FetchError(f"it could not do this ({found:04X})")
    if found and found != CANCELLED and found >> 12 != 0xB:
        raise FetchError(FAILURES.get(found, f"it answered {found:04X}"))
