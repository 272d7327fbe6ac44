"""Interoperability tests that send DICOM objects between dcmtk programs through a real gateway."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.drivers.dicom.namespace import run_in_namespace
from tests.drivers.dicom.scenarios import (
    associations,
    commitment,
    deidentified,
    fetching,
    retrieval,
    storage,
    tools,
)
from tests.support.declared_limits import reaches
from tests.support.peers import require

pytestmark = [pytest.mark.interop, pytest.mark.kills]


@pytest.fixture(autouse=True)
def _peers() -> None:
    require("dcmtk")
    require("ip")


def test_every_transfer_syntax_passes_unchanged(tmp_path: Path) -> None:
    run_in_namespace(storage.every_transfer_syntax, tmp_path)


def test_callers_are_accepted_or_rejected_by_title_and_address(tmp_path: Path) -> None:
    run_in_namespace(associations.caller_access_control, tmp_path)


def test_idle_associations_use_no_thread(tmp_path: Path) -> None:
    run_in_namespace(associations.open_associations, tmp_path)


def test_archive_association_is_idle_between_objects(tmp_path: Path) -> None:
    run_in_namespace(associations.persistent_association, tmp_path)


def test_services_match_the_conformance_statement(tmp_path: Path) -> None:
    run_in_namespace(associations.conformance_statement, tmp_path)


@reaches("drivers.dicom.config.DicomSource.associations")
def test_excess_callers_are_rejected_and_idle_ones_dropped(tmp_path: Path) -> None:
    run_in_namespace(associations.too_many_callers, tmp_path)


def test_invalid_pdu_ends_only_its_association(tmp_path: Path) -> None:
    run_in_namespace(associations.invalid_pdus, tmp_path)


def test_objects_are_rejected_when_storage_is_full(tmp_path: Path) -> None:
    run_in_namespace(storage.full_queue, tmp_path)


def test_full_disk_is_reported_and_recovers(tmp_path: Path) -> None:
    run_in_namespace(storage.full_disk, tmp_path)


def test_wireshark_reads_what_the_gateway_sends(tmp_path: Path) -> None:
    require("tshark")
    run_in_namespace(storage.wireshark_capture, tmp_path)


@pytest.mark.never_repeated
def test_acknowledged_objects_survive_kills(tmp_path: Path) -> None:
    run_in_namespace(storage.kills, tmp_path)


def test_mutual_tls(tmp_path: Path) -> None:
    run_in_namespace(associations.with_tls, tmp_path)


def test_interrupted_transfer_and_300_mb_object(tmp_path: Path) -> None:
    run_in_namespace(storage.interrupted_transfer, tmp_path)


def test_received_objects_can_be_queried_and_retrieved(tmp_path: Path) -> None:
    run_in_namespace(retrieval.search_and_fetch, tmp_path)


def test_object_with_mismatched_sop_class(tmp_path: Path) -> None:
    run_in_namespace(storage.mismatched_sop_class, tmp_path)


def test_object_that_archive_does_not_accept(tmp_path: Path) -> None:
    run_in_namespace(storage.object_aborted_by_archive, tmp_path)


def test_an_archive_commits_on_the_same_association(tmp_path: Path) -> None:
    run_in_namespace(commitment.commitment_on_the_same_association, tmp_path)


def test_late_commitment_does_not_block_other_objects(tmp_path: Path) -> None:
    run_in_namespace(commitment.late_commitment, tmp_path)


def test_studies_are_fetched_manually(tmp_path: Path) -> None:
    require("Orthanc")
    run_in_namespace(fetching.manual_fetch, tmp_path)


def test_cancelled_fetch_is_cancelled_at_the_archive(tmp_path: Path) -> None:
    run_in_namespace(fetching.cancel_retrieval, tmp_path)


def test_prior_studies_are_fetched_for_an_order(tmp_path: Path) -> None:
    require("Orthanc")
    run_in_namespace(fetching.prior_studies_for_order, tmp_path)


def test_simulator_and_probe_tools(tmp_path: Path) -> None:
    run_in_namespace(tools.tools, tmp_path)


def test_archive_receives_deidentified_objects(tmp_path: Path) -> None:
    run_in_namespace(deidentified.deidentification, tmp_path)


def test_commitment_covers_only_the_last_version(tmp_path: Path) -> None:
    run_in_namespace(commitment.commitment_to_a_corrected_object, tmp_path)


def test_archive_commitment_is_reported_to_modality(tmp_path: Path) -> None:
    run_in_namespace(commitment.commitment_to_a_modality, tmp_path)
