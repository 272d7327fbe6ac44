"""Interoperability tests that send DICOM objects between dcmtk programs through a real gateway."""

from __future__ import annotations

import pytest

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


def test_every_transfer_syntax_passes_unchanged(run_scenario) -> None:
    run_scenario(storage.every_transfer_syntax)


def test_callers_are_accepted_or_rejected_by_title_and_address(run_scenario) -> None:
    run_scenario(associations.caller_access_control)


def test_idle_associations_use_no_thread(run_scenario) -> None:
    run_scenario(associations.open_associations)


def test_archive_association_is_idle_between_objects(run_scenario) -> None:
    run_scenario(associations.persistent_association)


def test_services_match_the_conformance_statement(run_scenario) -> None:
    run_scenario(associations.conformance_statement)


@reaches("drivers.dicom.config.DicomSource.associations")
def test_excess_callers_are_rejected_and_idle_ones_dropped(run_scenario) -> None:
    run_scenario(associations.too_many_callers)


def test_invalid_pdu_ends_only_its_association(run_scenario) -> None:
    run_scenario(associations.invalid_pdus)


@pytest.mark.long
def test_objects_are_rejected_when_storage_is_full(run_scenario) -> None:
    run_scenario(storage.full_queue)


def test_full_disk_is_reported_and_recovers(run_scenario) -> None:
    run_scenario(storage.full_disk)


@pytest.mark.long
def test_wireshark_reads_what_the_gateway_sends(run_scenario) -> None:
    require("tshark")
    run_scenario(storage.wireshark_capture)


@pytest.mark.never_repeated
def test_acknowledged_objects_survive_kills(run_scenario) -> None:
    run_scenario(storage.kills)


def test_mutual_tls(run_scenario) -> None:
    run_scenario(associations.with_tls)


@pytest.mark.cold_start
def test_interrupted_transfer_and_300_mb_object(run_scenario) -> None:
    run_scenario(storage.interrupted_transfer)


def test_received_objects_can_be_queried_and_retrieved(run_scenario) -> None:
    run_scenario(retrieval.search_and_fetch)


def test_object_with_mismatched_sop_class(run_scenario) -> None:
    run_scenario(storage.mismatched_sop_class)


@pytest.mark.long
def test_object_that_archive_does_not_accept(run_scenario) -> None:
    run_scenario(storage.object_aborted_by_archive)


def test_an_archive_commits_on_the_same_association(run_scenario) -> None:
    run_scenario(commitment.commitment_on_the_same_association)


def test_late_commitment_does_not_block_other_objects(run_scenario) -> None:
    run_scenario(commitment.late_commitment)


def test_studies_are_fetched_manually(run_scenario) -> None:
    require("Orthanc")
    run_scenario(fetching.manual_fetch)


@pytest.mark.cold_start  # so that the command imports the DICOM libraries in its own way
def test_cancelled_fetch_is_cancelled_at_the_archive(run_scenario) -> None:
    run_scenario(fetching.cancel_retrieval)


def test_prior_studies_are_fetched_for_an_order(run_scenario) -> None:
    require("Orthanc")
    run_scenario(fetching.prior_studies_for_order)


def test_simulator_and_probe_tools(run_scenario) -> None:
    run_scenario(tools.tools)


def test_archive_receives_deidentified_objects(run_scenario) -> None:
    run_scenario(deidentified.deidentification)


def test_commitment_covers_only_the_last_version(run_scenario) -> None:
    run_scenario(commitment.commitment_to_a_corrected_object)


def test_archive_commitment_is_reported_to_modality(run_scenario) -> None:
    run_scenario(commitment.commitment_to_a_modality)
