"""Compiles document maps into translators."""

from __future__ import annotations

import json
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from gateway.config.mapfiles.documents import DocumentMap
from gateway.core.documents.patients import AssignedPatients
from gateway.core.errors import ConfigError, Problem
from gateway.pipeline.plan.document_kinds import DocumentKinds
from gateway.pipeline.translate.documents.document import DocumentTranslator, compile_document_map
from gateway.pipeline.translate.documents.document_spec import (
    DocumentSpec,
    FieldSpec,
    Form,
    OutputSpec,
    SetSpec,
)
from gateway.pipeline.translate.errors import RuleError

SYSTEMS: Final = "systems"  # site-defined table: authority and code system names → URIs
SYSTEM_NAMES: Final = "system-names"  # the reverse table
NO_SYSTEMS: Final[Mapping[str, str]] = MappingProxyType({})


def document_translator(
    document_map: DocumentMap,
    *,
    gateway: str,
    site: str,
    patients: AssignedPatients | None = None,
    systems: Mapping[str, str] = NO_SYSTEMS,
) -> DocumentTranslator:
    """Compile a document map. Raises `ConfigError` listing each error and its location.

    `patients` is None if devices are not assigned to patients. For `systems`, see `DocumentsSection`.
    """
    try:
        return compile_document_map(
            to_document_spec(document_map, systems),
            DocumentKinds(),
            gateway=gateway,
            site=site,
            patients=patients,
        )
    except RuleError as error:
        placed = [
            Problem(_in_file(problem.path), problem.found, problem.expected) for problem in error.problems
        ]
        raise ConfigError("\n".join(document_map.format_problems(placed))) from None


def _in_file(path: tuple[str | int, ...]) -> tuple[str | int, ...]:
    return path if path[0] in {"write", "shapes"} else ("read", *path)


def to_document_spec(document_map: DocumentMap, systems: Mapping[str, str] = NO_SYSTEMS) -> DocumentSpec:
    """Convert a document map to the translator's `DocumentSpec`."""
    tables = {**document_map.shared.tables}
    system_table = tables[SYSTEMS] = {**tables.get(SYSTEMS, {}), **systems}
    tables[SYSTEM_NAMES] = {str(address): name for name, address in system_table.items()}
    return DocumentSpec(
        shapes=document_map.shared.shapes,
        tables=tables,
        type=document_map.read.type,
        when=tuple(document_map.read.when.items()),
        one_of=tuple(document_map.read.one_of),
        each=document_map.read.each,
        patient=None
        if document_map.read.patient is None
        else (document_map.read.patient.device, document_map.read.patient.time),
        needs_patient=document_map.read.patient is None or document_map.read.patient.needed,
        fields=tuple(
            FieldSpec(
                name=name,
                at=field.at or "",
                body=field.body,
                unless=field.unless,
                form=Form(field.form),
                values=tuple(field.values.items()),
                when=tuple(field.when.items()),
            )
            for name, field in document_map.read.fields.items()
        ),
        outputs=tuple(
            OutputSpec(
                topic=write.topic,
                type=write.type,
                body=write.body,
                sets=tuple(
                    SetSpec(at=at, text=assignment.text, needs=assignment.needs or "")
                    for at, several in write.sets.items()
                    for assignment in several
                ),
            )
            for write in document_map.write
        ),
    )


def as_bytes(case_input: Any) -> bytes:
    """Encode a test case's document: a string as is, a list as CR-terminated lines, an object as JSON."""
    if isinstance(case_input, list):
        return "".join(f"{line}\r" for line in case_input).encode()
    return (
        case_input.encode()
        if isinstance(case_input, str)
        else json.dumps(case_input, ensure_ascii=False).encode()
    )
