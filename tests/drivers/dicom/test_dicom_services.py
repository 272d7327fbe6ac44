"""Test each service against dcmtk and Orthanc, in both roles, with and without TLS (`scenarios/services.py`).

CI has each peer once, and only Orthanc with TLS.
"""

from __future__ import annotations

import pytest

from tests.drivers.dicom.scenarios import compared, services
from tests.support.peers import require

pytestmark = pytest.mark.interop


@pytest.fixture(autouse=True)
def _peers() -> None:
    for program in ("dcmtk", "ip", "socat"):
        require(program)


def test_every_service_with_dcmtk(run_scenario) -> None:
    run_scenario(services.dcmtk)


@pytest.mark.long
def test_every_service_with_dcmtk_and_tls(run_scenario) -> None:
    run_scenario(services.dcmtk_with_tls)


@pytest.mark.long
def test_every_service_with_orthanc(run_scenario) -> None:
    require("Orthanc")
    run_scenario(services.orthanc)


def test_every_service_with_orthanc_and_tls(run_scenario) -> None:
    require("Orthanc")
    run_scenario(services.orthanc_with_tls)


@pytest.mark.never_repeated
@pytest.mark.parametrize(
    "scenario", [compared.one_archive, pytest.param(compared.many_archives, marks=pytest.mark.long)]
)
def test_queries_and_retrievals_agree_with_orthanc(run_scenario, scenario) -> None:
    require("Orthanc")
    run_scenario(scenario)
