"""Requests the change plan for a configuration from a running gateway."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from gateway.api.change_plan import PLAN_PATH, PlanResult
from gateway.core.changes.change_plan import Plan
from gateway.pipeline.plan.changes.change_facts import describe
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.terminal.control_client import call

PLAN_TIMEOUT_S: Final = 120.0


def request_plan(compiled: CompiledSite, state: Path | None) -> Plan:
    """Return what the configuration would do to the gateway's state. Raises `GatewayError`."""
    response = call("POST", PLAN_PATH, state, {}, body=describe(compiled), timeout_s=PLAN_TIMEOUT_S)
    return msgspec.json.decode(response, type=PlanResult).plan
