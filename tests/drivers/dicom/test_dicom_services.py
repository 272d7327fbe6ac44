"""Test each service against dcmtk and Orthanc, in both roles, with and without TLS (`scenarios/services.py`).

The fastest test of each kind is in `test_dicom_interop.py` and is part of every run.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.drivers.dicom.namespace import run_in_namespace
from tests.drivers.dicom.scenarios import services
from tests.support.peers import require

pytestmark = pytest.mark.interop


@pytest.fixture(autouse=True)
def _peers() -> None:
    for program in ("dcmtk", "ip", "socat"):
        require(program)


def test_every_service_with_dcmtk(tmp_path: Path) -> None:
    run_in_namespace(services.dcmtk, tmp_path)


def test_every_service_with_dcmtk_and_tls(tmp_path: Path) -> None:
    run_in_namespace(services.dcmtk_with_tls, tmp_path)


def test_every_service_with_orthanc(tmp_path: Path) -> None:
    require("Orthanc")
    run_in_namespace(services.orthanc, tmp_path)


def test_every_service_with_orthanc_and_tls(tmp_path: Path) -> None:
    require("Orthanc")
    run_in_namespace(services.orthanc_with_tls, tmp_path)
