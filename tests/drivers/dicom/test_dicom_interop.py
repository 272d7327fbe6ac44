"""DICOM objects between the programs of dcmtk, through a real gateway."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.declared_limits import reaches
from tests.drivers.dicom.apart import run_apart
from tests.drivers.dicom.scenarios import (
    associations,
    commitment,
    deidentified,
    fetching,
    retrieval,
    storage,
    tools,
)
from tests.peers import require

pytestmark = [pytest.mark.interop, pytest.mark.kills]


@pytest.fixture(autouse=True)
def _peers() -> None:
    require("dcmtk")
    require("ip")


@pytest.mark.long
def test_every_transfer_syntax_passes_unchanged(tmp_path: Path) -> None:
    run_apart(storage.every_transfer_syntax, tmp_path)


@pytest.mark.long
def test_who_may_call_and_who_is_turned_away(tmp_path: Path) -> None:
    run_apart(associations.who_may_call, tmp_path)


@pytest.mark.long
def test_open_associations_cost_no_thread(tmp_path: Path) -> None:
    run_apart(associations.open_associations, tmp_path)


def test_an_association_to_an_archive_sleeps_between_objects(tmp_path: Path) -> None:
    run_apart(associations.kept_association, tmp_path)


@pytest.mark.long
def test_services_are_those_of_the_conformance_statement(tmp_path: Path) -> None:
    run_apart(associations.as_the_conformance_statement_says, tmp_path)


@pytest.mark.long
@reaches("drivers.dicom.config.DicomSource.associations")
def test_too_many_callers_and_silent_ones(tmp_path: Path) -> None:
    run_apart(associations.too_many_callers, tmp_path)


@pytest.mark.long
def test_nonsense_ends_one_association(tmp_path: Path) -> None:
    run_apart(associations.nonsense, tmp_path)


@pytest.mark.long
def test_modalities_keep_what_there_is_no_room_for(tmp_path: Path) -> None:
    run_apart(storage.no_room, tmp_path)


@pytest.mark.long
def test_a_full_disk_is_told_and_empties(tmp_path: Path) -> None:
    run_apart(storage.a_full_disk, tmp_path)


@pytest.mark.long
def test_wireshark_reads_what_the_gateway_sends(tmp_path: Path) -> None:
    require("tshark")
    run_apart(storage.what_wireshark_reads, tmp_path)


def test_nothing_acknowledged_is_lost(tmp_path: Path) -> None:
    run_apart(storage.kills, tmp_path)


@pytest.mark.long
def test_certificates_of_both_ends(tmp_path: Path) -> None:
    run_apart(associations.with_tls, tmp_path)


@pytest.mark.long
def test_an_object_that_breaks_off_and_one_of_300_mb(tmp_path: Path) -> None:
    run_apart(storage.broken_off, tmp_path)


@pytest.mark.long
def test_what_came_in_is_found_and_fetched(tmp_path: Path) -> None:
    run_apart(retrieval.search_and_fetch, tmp_path)


@pytest.mark.long
def test_an_object_of_another_class_than_its_sender_says(tmp_path: Path) -> None:
    run_apart(storage.another_class, tmp_path)


@pytest.mark.long
def test_an_object_that_the_archive_cannot_take(tmp_path: Path) -> None:
    run_apart(storage.an_object_that_the_archive_cannot_take, tmp_path)


@pytest.mark.long
def test_an_archive_commits_on_the_same_association(tmp_path: Path) -> None:
    run_apart(commitment.commitment_on_the_same_association, tmp_path)


@pytest.mark.long
def test_an_archive_that_commits_late_holds_up_nobody(tmp_path: Path) -> None:
    run_apart(commitment.an_archive_that_takes_its_time, tmp_path)


@pytest.mark.long
def test_studies_are_fetched_by_hand(tmp_path: Path) -> None:
    require("Orthanc")
    run_apart(fetching.fetched_by_hand, tmp_path)


@pytest.mark.long
def test_who_breaks_off_tells_the_archive(tmp_path: Path) -> None:
    run_apart(fetching.cancelled, tmp_path)


@pytest.mark.long
def test_earlier_studies_are_fetched_for_an_order(tmp_path: Path) -> None:
    require("Orthanc")
    run_apart(fetching.earlier_studies_for_an_order, tmp_path)


@pytest.mark.long
def test_a_simulated_scanner_and_probes(tmp_path: Path) -> None:
    run_apart(tools.tools, tmp_path)


@pytest.mark.long
def test_an_archive_gets_objects_without_the_patient(tmp_path: Path) -> None:
    run_apart(deidentified.without_the_patient, tmp_path)


@pytest.mark.long
def test_a_modality_is_told_what_the_archive_has_committed_to(tmp_path: Path) -> None:
    run_apart(commitment.commitment_to_a_modality, tmp_path)
