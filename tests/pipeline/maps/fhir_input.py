"""Build FHIR resources and run the maps that read them."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import Document
from gateway.pipeline.maps.document_cases import PatientsOfCase
from gateway.pipeline.plan.documents import document_translator
from gateway.pipeline.translate.documents.document import DocumentTranslator

MAPS = Path(__file__).parents[3] / "translation_maps" / "documents"
TIME = "2026-01-31T08:05:00+01:00"
MODIFIED = {"modifierExtension": [{"url": "https://example.org/negated", "valueBoolean": True}]}


@cache
def translator(name: str) -> DocumentTranslator:
    document_map = load_document_map(next(MAPS.glob(f"*/{name}.yaml")))
    return document_translator(document_map, gateway="gw", site="site", patients=PatientsOfCase())


def translate_fhir(name: str, source: Any) -> list[bytes]:
    data = source if isinstance(source, bytes) else json.dumps(source).encode()
    written = translator(name).forward(Document.of(translator(name).spec.type, data))
    return [output.document.data or b"" for output in written]


def segments(name: str, source: Any, *types: str) -> list[str]:
    return [
        line
        for data in translate_fhir(name, source)
        for line in data.decode().split("\r")
        if line[:3] in types
    ]


def bundle(*resources: Any) -> Any:
    return {
        "resourceType": "Bundle",
        "type": "collection",
        "entry": [{"resource": resource} for resource in resources],
    }


def subject(number: str) -> Any:
    return {"identifier": {"system": "urn:oid:1.2", "value": number}}


def observation(**elements: Any) -> Any:
    return {"resourceType": "Observation", "id": "a", "status": "final", "code": {"text": "K"}, **elements}


def report(*contained: Any, **elements: Any) -> Any:
    result = [{"reference": "#a"}] if contained else []
    defaults = {"status": "final", "code": {"text": "R"}, "subject": subject("1"), "result": result}
    return {"resourceType": "DiagnosticReport", **defaults, "contained": list(contained), **elements}
