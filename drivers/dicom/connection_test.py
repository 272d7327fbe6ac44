"""The console's test of DICOM sources and destinations. A destination is sent a C-ECHO."""

from __future__ import annotations

import ssl
from typing import Final

from drivers.dicom.config import DicomDestination
from drivers.dicom.wire.terms import VERIFICATION
from gateway.aio.connection_steps import client_tls, step_connect, step_listen
from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.core.contracts.connection_test import (
    WAIT_S,
    ConnectionTest,
    Tester,
    claim_listener,
    no_claims,
)
from gateway.core.errors import LinkError


async def _test_source(test: ConnectionTest) -> None:
    await step_listen(test, test.model.listen, test.model.transport)


async def _test_destination(test: ConnectionTest) -> None:
    model: DicomDestination = test.model
    if model.worklist is not None:
        test.steps.begin("Connect")
        test.steps.skipped("the worklist is inside the gateway, so there is no connection to test")
        return
    tls = client_tls(model)
    await step_connect(test, model.host, tls)  # pynetdicom does not report why connecting failed
    test.steps.begin("C-ECHO")
    if await BlockingCall("C-ECHO", lambda: _echo(model, tls)).result():
        test.steps.passed(f"{model.title} responds to {model.calling}")
    else:
        test.steps.skipped(f"{model.title} accepts {model.calling}, but does not support verification")


def _echo(model: DicomDestination, tls: ssl.SSLContext | None) -> bool:
    """Send a C-ECHO. Return False if the peer does not support it. Blocks. Raises `LinkError`."""
    from pynetdicom.presentation import build_context

    from drivers.dicom.child.associating import NO_DELAY_HANDLER, association_failure
    from drivers.dicom.child.waiting import WaitingAE

    entity = WaitingAE(ae_title=model.calling)
    entity.connection_timeout = entity.acse_timeout = entity.dimse_timeout = entity.network_timeout = WAIT_S
    association = entity.associate(
        model.host.host,
        model.host.port,
        contexts=[build_context(VERIFICATION)],
        ae_title=model.title,
        evt_handlers=[NO_DELAY_HANDLER],
        tls_args=None if tls is None else (tls, model.host.host),
    )
    if not association.is_established:
        if association.rejected_contexts:
            return False
        reason = association_failure(association, model.calling, model.title, with_tls=tls is not None)
        raise LinkError(f"{model.host}: {reason}")
    try:
        status = association.send_c_echo().get("Status")
    finally:
        association.release()
    if status != 0:
        raise LinkError(
            "no response" if status is None else f"{model.title} returned the status {status:#06x}"
        )
    return True


SOURCE: Final = Tester(run=_test_source, claims=claim_listener, sends_secrets=False)
# An archive at its limit rejects a new association; it does not abort an open one.
DESTINATION: Final = Tester(
    run=_test_destination, claims=no_claims, peer_keys=("transport", "host", "ca", "cert")
)
