"""The document maps that ship with the gateway, and the input that they cover."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.patients import Patient
from gateway.pipeline.maps.coverage import MapCoverage
from gateway.pipeline.maps.document_cases import PatientsOfCase

ROOT = Path(__file__).parents[3]
MAPS = ROOT / "translation_maps" / "documents"


@cache
def coverage(name: str) -> MapCoverage:
    patients = PatientsOfCase()
    patients.patient = Patient(number="4711", authority="CLINIC")
    return MapCoverage(load_document_map(next(MAPS.glob(f"*/{name}.yaml"))), patients=patients)
