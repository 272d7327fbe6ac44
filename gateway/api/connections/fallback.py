"""The test for a plug-in that has none: connect to its address if that is known, and claim nothing more."""

from __future__ import annotations

import asyncio
from typing import Final

from gateway.aio.connection_steps import step_connect, step_listen
from gateway.change.probes import check_target
from gateway.config.document_models import DestinationModel
from gateway.config.models import Link
from gateway.config.values import HostPort
from gateway.core.contracts.connection_test import Claim, ConnectionTest, Tester


async def _run(test: ConnectionTest) -> None:
    model, steps = test.model, test.steps
    if isinstance(model, Link) and (wire := model.wire()) is not None:
        await _try_wire(test, Claim.of_wire(wire))
    elif isinstance(model, DestinationModel) and (target := model.probe_target()) is not None:
        steps.begin("Directory" if target.folder else "Connect")
        # without TLS, so that no client key is used
        await asyncio.to_thread(check_target, target._replace(has_tls=False))
        steps.passed(
            f"{target.folder} is writable" if target.folder else f"{target.host} accepts connections"
        )
    steps.begin("Protocol")
    steps.skipped("its plug-in has no connection test: apply the change and check the status")


async def _try_wire(test: ConnectionTest, claim: Claim) -> None:
    match claim.resource.split() if claim.host else ():
        case ["tcp", port, *_]:
            await step_connect(test, HostPort(claim.host, int(port)), None)
        case ["listen", medium, port, *_]:
            await step_listen(test, HostPort(claim.host, int(port)), medium)


FALLBACK: Final = Tester(run=_run, sends_secrets=False)
