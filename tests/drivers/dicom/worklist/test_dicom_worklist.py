"""Interoperability tests for orders, the modality worklist and procedure steps, with dcmtk
and dcmjs-dimse.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.drivers.dicom.namespace import run_in_namespace
from tests.drivers.dicom.scenarios import worklist
from tests.support.outside_data import require_data
from tests.support.peers import require

pytestmark = [pytest.mark.interop, pytest.mark.kills]


@pytest.fixture(autouse=True)
def _peers() -> None:
    require("dcmtk")
    require("ip")


def test_orders_become_a_worklist(tmp_path: Path) -> None:
    run_in_namespace(worklist.orders_become_a_worklist, tmp_path)


def test_query_across_midnight_after_a_merge(tmp_path: Path) -> None:
    run_in_namespace(worklist.night_shift, tmp_path)


def test_orders_with_an_ipc_segment(tmp_path: Path) -> None:
    require_data(worklist.IMAGING_ORDER)
    run_in_namespace(worklist.orders_with_an_ipc_segment, tmp_path)


def test_responses_use_a_suitable_character_set(tmp_path: Path) -> None:
    run_in_namespace(worklist.character_sets, tmp_path)


def test_custom_field_paths_and_incomplete_orders(tmp_path: Path) -> None:
    run_in_namespace(worklist.custom_field_paths, tmp_path)


def test_procedure_steps_update_entry_status(tmp_path: Path) -> None:
    require("dcmjs-dimse")
    run_in_namespace(worklist.procedure_steps, tmp_path)


def test_procedure_steps_reach_another_system(tmp_path: Path) -> None:
    require("dcmjs-dimse")
    run_in_namespace(worklist.procedure_steps_for_another_system, tmp_path)
