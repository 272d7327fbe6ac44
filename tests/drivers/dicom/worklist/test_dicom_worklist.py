"""Interoperability tests for orders, the modality worklist and procedure steps, with dcmtk
and dcmjs-dimse.
"""

from __future__ import annotations

import pytest

from tests.drivers.dicom.scenarios import worklist
from tests.support.outside_data import require_data
from tests.support.peers import require

pytestmark = [pytest.mark.interop, pytest.mark.kills]


@pytest.fixture(autouse=True)
def _peers() -> None:
    require("dcmtk")
    require("ip")


def test_orders_become_a_worklist(run_scenario) -> None:
    run_scenario(worklist.orders_become_a_worklist)


@pytest.mark.long
def test_query_across_midnight_after_a_merge(run_scenario) -> None:
    run_scenario(worklist.night_shift)


def test_orders_with_an_ipc_segment(run_scenario) -> None:
    require_data(worklist.IMAGING_ORDER)
    run_scenario(worklist.orders_with_an_ipc_segment)


def test_responses_use_a_suitable_character_set(run_scenario) -> None:
    run_scenario(worklist.character_sets)


def test_custom_field_paths_and_incomplete_orders(run_scenario) -> None:
    run_scenario(worklist.custom_field_paths)


def test_procedure_steps_update_entry_status(run_scenario) -> None:
    require("dcmjs-dimse")
    run_scenario(worklist.procedure_steps)


def test_procedure_steps_reach_another_system(run_scenario) -> None:
    require("dcmjs-dimse")
    run_scenario(worklist.procedure_steps_for_another_system)
