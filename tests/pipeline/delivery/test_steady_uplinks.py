"""An uplink whose throttling cannot change is measured less often, and any other one every second."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from gateway.core.clock import NS_PER_S
from gateway.core.driver import LinkState
from gateway.pipeline.delivery.sending_policy import SendingPolicy
from gateway.pipeline.delivery.throttling import ThrottlingLevel
from gateway.pipeline.flow.uplink import UplinkReport
from tests.pipeline.journal.support import ManualClock

SPARE = UplinkReport(state=LinkState.UP, address="")


@pytest.mark.parametrize(
    ("report", "has_budget", "updates"),
    [
        (SPARE, False, 2),
        (SPARE, True, 10),
        (UplinkReport(state=LinkState.DOWN, address=""), False, 10),
        (UplinkReport(state=LinkState.UP, address="", carries=100, is_carries_exact=True), False, 10),
    ],
)
def test_only_an_uplink_with_spare_capacity_and_no_budget_is_skipped(
    report: UplinkReport, has_budget: bool, updates: int
) -> None:
    clock, budgets, deliveries = ManualClock(), MagicMock(), MagicMock()
    budgets.has.return_value, budgets.update.return_value = has_budget, (ThrottlingLevel.NOTHING, ())
    deliveries.lanes_of.return_value = [[]]
    policy = SendingPolicy(clock=clock, hub=MagicMock(), deliveries=deliveries, budgets=budgets)
    policy.update("u", SPARE)
    budgets.update.reset_mock()
    for _ in range(10):
        clock.now_ns += NS_PER_S
        policy.update("u", report)
    assert budgets.update.call_count == updates
    policy.refresh("u", report)
    assert budgets.update.call_count == updates + (updates < 10)
