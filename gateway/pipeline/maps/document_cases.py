"""The cases of maps for documents, through the engine and the drivers' kinds."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gateway.config.documents import DocumentCase, DocumentMap, load_document_map
from gateway.config.tree import FilePosition
from gateway.core.document import BinaryKind, Document
from gateway.core.patients import Patient
from gateway.pipeline.maps.difference import CaseResults, Difference, FailedCase, ReceivedMessage, compared
from gateway.pipeline.plan.documents import as_bytes, document_translator
from gateway.pipeline.translate.document import DocumentTranslator, WrittenMessage


def run_document_cases(path: Path) -> CaseResults:
    """Run the cases of one document map. Raises `ConfigError`."""
    loaded = load_document_map(path)
    failed = [FailedCase(case.name, place, tuple(differences)) for case, place, differences in _wrong(loaded)]
    return CaseResults(loaded.path.stem, len(loaded.cases), tuple(failed))


def faults_of_cases(path: Path) -> tuple[int, list[str]]:
    """How many cases a map has, and what is wrong with those that do not hold. Raises `ConfigError`."""
    one = load_document_map(path)
    return len(one.cases), [
        f"{place}: {case.name}: found {each.found or 'nothing'}, expected {each.expected or 'nothing'}"
        for case, place, differences in _wrong(one)
        for each in differences
    ]


def _wrong(one: DocumentMap) -> list[tuple[DocumentCase, FilePosition, list[Difference]]]:
    patients = PatientsOfCase()
    translator = document_translator(one, gateway="gw1", site="site", patients=patients)
    return [
        (case, place, found) for case, place in one.cases if (found := list(_run(translator, case, patients)))
    ]


class PatientsOfCase:
    """Implements `AssignedPatients`: every device has the patient of the case."""

    def __init__(self) -> None:
        self.patient: Patient | None = None

    def patient_of(self, device: str, time_ns: int) -> Patient | None:  # noqa: ARG002 - as the interface has it
        """As `AssignedPatients.patient_of`."""
        return self.patient


def _run(
    translator: DocumentTranslator, case: DocumentCase, patients: PatientsOfCase
) -> Iterator[Difference]:
    patients.patient = Patient(**case.patient) if case.patient else None
    try:
        made = translator.forward(Document.of(translator.spec.type, _document(translator, case.given)))
    except ValueError as error:
        if case.refused is None or case.refused not in str(error):
            yield Difference(
                "given", f"refused: {case.refused}" if case.refused else "messages", f"refused: {error}"
            )
        return
    if case.refused is not None:
        yield Difference("given", f"refused: {case.refused}", f"{len(made)} messages")
        return
    yield from compared(case.expect, map(_found, made))


def _document(translator: DocumentTranslator, given: Any) -> bytes:
    """Raises ValueError where it cannot be made."""
    kind: object = translator.kind
    return (
        kind.example(given) if isinstance(kind, BinaryKind) and isinstance(given, dict) else as_bytes(given)
    )


def _found(made: WrittenMessage) -> ReceivedMessage:
    """An object where it is JSON, else the list of its lines."""
    assert made.document.data is not None  # made in memory
    text = made.document.data.decode("utf-8", errors="replace")
    said: Any = json.loads(text) if text.startswith("{") else text.rstrip("\r").split("\r")
    return ReceivedMessage(made.topic.decode(), text, said)
