"""The console's test of an InfluxDB uplink. It posts an empty body, so it stores nothing."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from gateway.config.keys.web_client import PEER_KEYS
from gateway.core.contracts.connection_test import ConnectionTest, Tester, no_claims
from gateway.uplink.http.connection_test import step_reach_server, step_token

_EMPTY_BODY_ERRORS: Final = (b"writing requires points", b"write was empty")  # InfluxDB 2 and 3


async def _test(test: ConnectionTest) -> None:
    from gateway.uplink.influx.sink import InfluxSink

    credentials = await step_reach_server(test)
    sink = InfluxSink(
        test.model,
        credentials,
        gateway=test.site.public_name,
        clock=test.clock,
        run_in_thread=asyncio.to_thread,
    )
    with contextlib.closing(sink.client):
        await step_token(test, sink.client)
        test.steps.begin("Write")
        if warning := await sink.describe_missing_database():
            test.steps.failed(warning)
            return
        response = await sink.write_nothing()
    if response.status == 400 and not any(text in response.body for text in _EMPTY_BODY_ERRORS):
        test.steps.skipped(f"the server responded to an empty write with {response.status_text}")
    else:
        server = "VictoriaMetrics" if sink.is_victoria else "the server"
        test.steps.passed(f"{server} permits writing; the test sent no values")


TESTER: Final = Tester(run=_test, claims=no_claims, peer_keys=PEER_KEYS)
