"""Maps for documents put to use."""

from __future__ import annotations

import json
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from gateway.config.documents import DocumentMap
from gateway.core.errors import ConfigError, Problem
from gateway.core.patients import AssignedPatients
from gateway.pipeline.plan.document_kinds import DocumentKinds
from gateway.pipeline.translate.document import DocumentTranslator, compile_document_map
from gateway.pipeline.translate.document_spec import DocumentSpec, FieldSpec, Form, OutputSpec, SetSpec
from gateway.pipeline.translate.faults import RuleError

SYSTEMS: Final = "systems"  # the table that a site fills: names of authorities and code systems → addresses
SYSTEM_NAMES: Final = "system-names"  # the reverse
NO_SYSTEMS: Final[Mapping[str, str]] = MappingProxyType({})


def document_translator(
    one: DocumentMap,
    *,
    gateway: str,
    site: str,
    patients: AssignedPatients | None = None,
    systems: Mapping[str, str] = NO_SYSTEMS,
) -> DocumentTranslator:
    """The map compiled. Raises `ConfigError` with every fault and its place.

    `patients`: None where nobody knows whose values devices measure. `systems`: see `DocumentsSection`.
    """
    try:
        return compile_document_map(
            spec_of(one, systems), DocumentKinds(), gateway=gateway, site=site, patients=patients
        )
    except RuleError as error:
        placed = [
            Problem(_in_file(problem.path), problem.found, problem.expected) for problem in error.problems
        ]
        raise ConfigError("\n".join(one.located(placed))) from None


def _in_file(path: tuple[str | int, ...]) -> tuple[str | int, ...]:
    return path if path[0] in {"write", "shapes"} else ("read", *path)


def spec_of(one: DocumentMap, systems: Mapping[str, str] = NO_SYSTEMS) -> DocumentSpec:
    """The map in translate's words."""
    tables = {**one.shared.tables}
    known = tables[SYSTEMS] = {**tables.get(SYSTEMS, {}), **systems}
    tables[SYSTEM_NAMES] = {str(address): name for name, address in known.items()}
    return DocumentSpec(
        shapes=one.shared.shapes,
        tables=tables,
        type=one.read.type,
        when=tuple(one.read.when.items()),
        one_of=tuple(one.read.one_of),
        each=one.read.each,
        patient=None if one.read.patient is None else (one.read.patient.device, one.read.patient.time),
        needs_patient=one.read.patient is None or one.read.patient.needed,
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
            for name, field in one.read.fields.items()
        ),
        outputs=tuple(
            OutputSpec(
                topic=write.topic,
                type=write.type,
                body=write.body,
                sets=tuple(
                    SetSpec(at=at, text=made.text, needs=made.needs or "")
                    for at, several in write.sets.items()
                    for made in several
                ),
            )
            for write in one.write
        ),
    )


def as_bytes(given: Any) -> bytes:
    """A document as a case has it: a text, an object as JSON, or lines, each of which then ends with CR."""
    if isinstance(given, list):
        return "".join(f"{line}\r" for line in given).encode()
    return given.encode() if isinstance(given, str) else json.dumps(given, ensure_ascii=False).encode()
