"""Build HL7 v2 messages and run the maps that read them."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import Document
from gateway.pipeline.plan.documents import as_bytes, document_translator
from gateway.pipeline.translate.documents.document import DocumentTranslator
from gateway.pipeline.translate.documents.document_zone import NO_ZONE, SourceZone

MAPS = Path(__file__).parents[3] / "translation_maps" / "documents"


@cache
def translator(name: str) -> DocumentTranslator:
    return document_translator(load_document_map(MAPS / f"{name}.yaml"), gateway="gw", site="s")


def translate_hl7(
    name: str, event: str, *segments: str, sent: str = "20260131080000+0100", zone: SourceZone = NO_ZONE
) -> list[tuple[str, Any]]:
    message = as_bytes([f"MSH|^~\\&|LAB||GW||{sent}||{event}|1|P|2.5", *segments])
    outputs = translator(f"hl7/{name}").forward(Document.of("hl7v2", message), zone)
    return [(output.topic.decode(), json.loads(output.document.data or b"")) for output in outputs]


def result(obx: str, obr: str = "OBR|1") -> tuple[Any, Any]:
    (_, short), (_, resource) = translate_hl7("oru-r01-to-observation", "ORU^R01", obr, f"OBX|1|{obx}")
    return short, resource


PID = "PID|||1^^^H"


def resource(type_: str, *lines: str, name: str = "oru-to-fhir", event: str = "ORU^R01") -> Any:
    ((_, written),) = translate_hl7(name, event, *lines)
    return next(entry["resource"] for entry in written["entry"] if entry["resource"]["resourceType"] == type_)
