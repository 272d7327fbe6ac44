"""Runs the test cases of document maps through the translator and the drivers' document types."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gateway.config.mapfiles.documents import DocumentCase, DocumentMap, load_document_map
from gateway.config.parsing.tree import FilePosition
from gateway.core.documents.document import BinaryKind, Document
from gateway.core.documents.patients import Patient
from gateway.pipeline.maps.difference import (
    CaseResults,
    Difference,
    FailedCase,
    ReceivedMessage,
    compare_messages,
)
from gateway.pipeline.plan.documents import as_bytes, document_translator
from gateway.pipeline.translate.documents.document import DocumentTranslator, WrittenMessage


def run_document_cases(path: Path) -> CaseResults:
    """Run the cases of one document map. Raises `ConfigError`."""
    loaded = load_document_map(path)
    failed = [
        FailedCase(case.name, position, tuple(differences))
        for case, position, differences in _failed_cases(loaded)
    ]
    return CaseResults(loaded.path.stem, len(loaded.cases), tuple(failed))


def document_case_failures(path: Path) -> tuple[int, list[str]]:
    """Return a map's number of test cases and the messages for those that fail. Raises `ConfigError`."""
    document_map = load_document_map(path)
    return len(document_map.cases), [
        f"{position}: {case.name}: found {difference.found or 'nothing'}, "
        f"expected {difference.expected or 'nothing'}"
        for case, position, differences in _failed_cases(document_map)
        for difference in differences
    ]


def _failed_cases(document_map: DocumentMap) -> list[tuple[DocumentCase, FilePosition, list[Difference]]]:
    patients = PatientsOfCase()
    translator = document_translator(document_map, gateway="gw1", site="site", patients=patients)
    return [
        (case, position, differences)
        for case, position in document_map.cases
        if (differences := list(_run(translator, case, patients)))
    ]


class PatientsOfCase:
    """Implements `AssignedPatients`: every device has the patient of the case."""

    def __init__(self) -> None:
        self.patient: Patient | None = None

    # required by the interface
    def patient_of(self, device: str, time_ns: int) -> Patient | None:  # noqa: ARG002
        """Return the patient of the current test case."""
        return self.patient


def _run(
    translator: DocumentTranslator, case: DocumentCase, patients: PatientsOfCase
) -> Iterator[Difference]:
    patients.patient = Patient(**case.patient) if case.patient else None
    try:
        messages = translator.forward(Document.of(translator.spec.type, _document(translator, case.given)))
    except ValueError as error:
        if case.refused is None or case.refused not in str(error):
            yield Difference(
                "given", f"refused: {case.refused}" if case.refused else "messages", f"refused: {error}"
            )
        return
    if case.refused is not None:
        yield Difference("given", f"refused: {case.refused}", f"{len(messages)} messages")
        return
    yield from compare_messages(case.expect, map(_parse_message, messages))


def _document(translator: DocumentTranslator, case_input: Any) -> bytes:
    """Build a document from a test case's input. Raises ValueError if the input is invalid."""
    kind: object = translator.kind
    return (
        kind.example(case_input)
        if isinstance(kind, BinaryKind) and isinstance(case_input, dict)
        else as_bytes(case_input)
    )


def _parse_message(message: WrittenMessage) -> ReceivedMessage:
    """Parse a written message as a JSON object, or else as a list of lines."""
    assert message.document.data is not None  # the document was built in memory
    text = message.document.data.decode("utf-8", errors="replace")
    parsed: Any = json.loads(text) if text.startswith("{") else text.rstrip("\r").split("\r")
    return ReceivedMessage(message.topic.decode(), text, parsed)
