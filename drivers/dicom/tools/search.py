"""Queries an archive or a worklist (C-FIND) and prints the matches."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from pydicom.datadict import tag_for_keyword
from pydicom.dataset import Dataset
from pydicom.multival import MultiValue
from pynetdicom.presentation import build_context

from drivers.dicom.tools.peer import Peer
from drivers.dicom.tools.probe import SERVICES
from drivers.dicom.wire.terms import PATIENT_ROOT_FIND, PENDING_STATUSES
from gateway.core.errors import GatewayError
from gateway.terminal.document_audit import TerminalDocumentAudit
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo

SHOWN_MAX: Final = 200
PATIENT: Final = ("PatientID", "PatientName", "PatientBirthDate")
RETURN_KEYS: Final = {
    "patient": PATIENT,
    "study": (*PATIENT[:2], "StudyDate", "StudyDescription", "ModalitiesInStudy", "StudyInstanceUID"),
    "series": ("StudyInstanceUID", "SeriesInstanceUID", "SeriesNumber", "Modality", "SeriesDescription"),
    "image": ("SeriesInstanceUID", "SOPInstanceUID", "InstanceNumber"),
    "worklist": (*PATIENT, "AccessionNumber", "RequestedProcedureDescription"),
}
"""The attributes that are requested and printed at each query level."""
STEP: Final = ("Modality", "ScheduledStationAETitle", "ScheduledProcedureStepStartDate")


def search_peer(peer: Peer, keys: Iterable[str], audit: TerminalDocumentAudit, *, level: str) -> int:
    """Run a query and return the exit code, which is 1 if it fails. Raises `GatewayError`."""
    service = {"patient": PATIENT_ROOT_FIND, "worklist": SERVICES["worklist"]}.get(level, SERVICES["C-FIND"])
    criteria = read_keys(keys)
    request = _request(level, dict(criteria))
    association = peer.associate([build_context(service)])
    if association is None:
        return 1
    try:
        if not association.accepted_contexts:
            echo(f"{peer.place}: {peer.title} does not support this query")
            return 1
        audit.write("search", destination=str(peer.place), places=list(criteria))
        matches, status = 0, None
        for response, result in association.send_c_find(request, service):
            status = response.get("Status")
            if status in PENDING_STATUSES and result is not None:
                matches += 1
                if matches <= SHOWN_MAX:
                    emit(_match_record(result, level), "  ".join(_columns(result, level)))
                elif matches == SHOWN_MAX + 1:
                    association.send_c_cancel(1, query_model=service)
    finally:
        association.release()
    if matches > SHOWN_MAX and status is not None:
        echo(f"more matches exist: only the first {SHOWN_MAX} are shown")
        return 0
    if status:
        echo(f"{peer.place}: the search failed ({status:04X})")
    elif status is None:
        echo(f"{peer.place}: no response")
    else:
        echo(f"{matches} found")
    return 0 if status == 0 else 1


def read_keys(texts: Iterable[str]) -> dict[str, str]:
    """Parse `KEY=VALUE` arguments into a dict by keyword. Raises `GatewayError`."""
    return dict(_key(text) for text in texts)


def _key(text: str) -> tuple[str, str]:
    keyword, equals, value = text.partition("=")
    if not equals or tag_for_keyword(keyword) is None:
        raise GatewayError(f"found {text!r}, expected KEY=VALUE with a DICOM keyword, such as PatientID=123")
    return keyword, value


def _request(level: str, keys: dict[str, str]) -> Dataset:
    request = Dataset()
    if level == "worklist":
        step = Dataset()
        for keyword in STEP:
            setattr(step, keyword, keys.pop(keyword, ""))
        request.ScheduledProcedureStepSequence = [step]
    else:
        request.QueryRetrieveLevel = level.upper()
    for keyword in dict.fromkeys((*RETURN_KEYS[level], *keys)):
        setattr(request, keyword, keys.get(keyword, ""))
    return request


def _columns(result: Dataset, level: str) -> Iterable[str]:
    for keyword in RETURN_KEYS[level]:
        yield _column(result.get(keyword))
    for step in result.get("ScheduledProcedureStepSequence") or []:
        yield from (_column(step.get(keyword)) for keyword in STEP)


def _column(value: object) -> str:
    return (", ".join(map(str, value)) if isinstance(value, MultiValue) else str(value or "")) or "-"


def _match_record(result: Dataset, level: str) -> dict[str, object]:
    record: dict[str, object] = {"kind": "match"}
    record |= {keyword: _json_value(result.get(keyword)) for keyword in RETURN_KEYS[level]}
    if steps := result.get("ScheduledProcedureStepSequence"):
        record["steps"] = [{keyword: _json_value(step.get(keyword)) for keyword in STEP} for step in steps]
    return record


def _json_value(value: object) -> object:
    if isinstance(value, MultiValue):
        return [_json_value(item) for item in value]
    if isinstance(value, int):
        return int(value)
    return str(value) if value else None
