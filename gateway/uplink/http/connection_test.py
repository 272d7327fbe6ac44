"""The console's test of an HTTP uplink. It posts nothing, since a receiver may store even an empty batch."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from gateway.aio.connection_steps import step_connect
from gateway.config.keys.web_client import PEER_KEYS
from gateway.core.contracts.connection_test import ConnectionTest, Tester, no_claims
from gateway.core.errors import ConfigError
from gateway.uplink.batching.credentials import Credentials
from gateway.uplink.http.config import HttpUplink, PostingModel

if TYPE_CHECKING:
    from gateway.kit.http.web_client import WebClient


async def step_reach_server(test: ConnectionTest) -> Credentials:
    """Read the credentials, and run the step "Connect"."""
    from gateway.uplink.http.posting import load_credentials

    model: PostingModel = test.model
    test.steps.begin("Credentials")
    credentials = load_credentials(test.site, test.site.uplinks[test.name])
    for problem in credentials.problems:
        raise ConfigError(f"{problem.path[-1]}: found {problem.found}, expected {problem.expected}")
    address = model.address
    await step_connect(
        test, address.host, credentials.tls if address.scheme == "https" else None, model.proxy
    )
    return credentials


async def step_token(test: ConnectionTest, client: WebClient) -> None:
    """Run the step "Token" if the uplink logs in with OAuth."""
    if test.model.client is not None:
        test.steps.begin("Token")
        await client.connect()
        test.steps.passed(f"received a token for {test.model.client}")


async def _test(test: ConnectionTest) -> None:
    from gateway.uplink.http.sink import HttpSink

    model: HttpUplink = test.model
    credentials = await step_reach_server(test)
    sink = HttpSink(
        model,
        credentials,
        gateway=test.site.public_name,
        site=test.site.site,
        clock=test.clock,
        run_in_thread=asyncio.to_thread,
    )
    with contextlib.closing(sink.client) as client:
        await step_token(test, client)
        test.steps.begin("Request")
        response = await client.request("HEAD", client.address.target, {})
    status = response.status
    if 200 <= status < 300 or status == 405:
        test.steps.passed(f"the server responded to HEAD with {response.status_text}; nothing was posted")
    elif 300 <= status < 400 or status == 401 or status in {502, 503, 504}:
        test.steps.failed(str(sink.status_error(response)))
    else:  # many servers respond with 403, 404 or 501 to a method for which a path has no route
        test.steps.skipped(
            f"the server responded to HEAD with {response.status_text}: either `url` or the login is wrong, "
            "or it accepts only POST. Nothing was posted"
        )


TESTER: Final = Tester(run=_test, claims=no_claims, peer_keys=PEER_KEYS)
