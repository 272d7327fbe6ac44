"""Translate HL7 v2 messages to FHIR and validate the result."""

from __future__ import annotations

import json
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

from drivers.fhir.validation import validate
from gateway.config.documents import load_document_map
from gateway.core.document import Document
from gateway.pipeline.plan.documents import document_translator
from gateway.pipeline.translate.document import DocumentTranslator
from tests.patience import patience
from tests.peers import require

ROOT = Path(__file__).parents[4]
MAPS = ROOT / "translation_maps" / "documents"


@cache
def translator(name: str, **systems: str) -> DocumentTranslator:
    return document_translator(
        load_document_map(MAPS / f"{name}.yaml"), gateway="gw", site="site", systems=systems
    )


def bundle(name: str, *lines: str, **systems: str) -> Any:
    """What the map makes of a message."""
    data = "".join(f"{line}\r" for line in lines).encode()
    (written,) = translator(name, **systems).forward(Document.of("hl7v2", data))
    return json.loads(written.document.data or b"")


def resources(made: Any, type_: str) -> list[Any]:
    return [one["resource"] for one in made["entry"] if one["resource"]["resourceType"] == type_]


def conditions(made: Any) -> list[str]:
    """By what the server knows each resource again."""
    return [one["request"].get("ifNoneExist") or one["request"]["url"].split("?")[1] for one in made["entry"]]


def errors_in(data: bytes) -> list[str]:
    """What is wrong by the definitions of R4, without warnings."""
    return [f"{one.place}: {one.found}" for one in validate(data).findings if not one.is_warning]


def faults(resources: list[bytes]) -> list[Any]:
    """What the peer finds wrong with each."""
    folder = require("fhir")
    done = subprocess.run(
        ["node", "validate.js"],
        cwd=folder,
        input=b"\n".join(resources),
        capture_output=True,
        check=True,
        timeout=patience(60),
    )
    return [json.loads(line) for line in done.stdout.splitlines()]
