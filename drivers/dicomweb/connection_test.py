"""The console's test of DICOMweb sources and destinations. A destination is sent a search."""

from __future__ import annotations

import contextlib
from typing import Final

from drivers.dicomweb.client import check_service, create_client
from drivers.dicomweb.config import DicomWebDestination, DicomWebSource
from drivers.dicomweb.credentials import destination_credentials, source_credentials
from gateway.aio.connection_steps import step_connect, step_listen
from gateway.config.keys.web_client import PEER_KEYS
from gateway.core.contracts.connection_test import ConnectionTest, Tester, claim_listener, no_claims


async def _test_source(test: ConnectionTest) -> None:
    model: DicomWebSource = test.model
    if model.clients:
        test.steps.begin("Tokens")
        source_credentials(model)
        test.steps.passed("each client has a token of its own")
    await step_listen(test, model.listen, "tcp" if model.cert is None else "tls")


async def _test_destination(test: ConnectionTest) -> None:
    model: DicomWebDestination = test.model
    test.steps.begin("Credentials")
    tls = destination_credentials(model).tls if model.address.scheme == "https" else None
    await step_connect(test, model.address.host, tls, model.proxy)
    test.steps.begin("Search")
    with contextlib.closing(create_client(model, test.clock)) as client:
        has_worked, description = await check_service(client, model)
    (test.steps.passed if has_worked else test.steps.skipped)(description)


SOURCE: Final = Tester(run=_test_source, claims=claim_listener, sends_secrets=False)
DESTINATION: Final = Tester(run=_test_destination, claims=no_claims, peer_keys=PEER_KEYS)
