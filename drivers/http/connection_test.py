"""The console's tests: one GET for each polled device, or binding a webhook's address."""

from __future__ import annotations

import contextlib
from typing import Final, cast

from drivers.http.fetching import Fetcher
from drivers.http.link_plan import DevicePlan, LinkPlan
from drivers.http.models import HttpLink
from gateway.aio.connection_steps import step_connect, step_listen
from gateway.aio.transport.error_text import explain
from gateway.config.keys.web_client import PEER_KEYS
from gateway.core.contracts.connection_test import ConnectionTest, Steps, Tester, no_claims
from gateway.core.errors import LinkError
from gateway.core.formatting import format_count
from gateway.kit.browsing import raise_first
from gateway.kit.messages.dry_run import read_case
from gateway.kit.messages.payloads import PayloadError


def _compile(test: ConnectionTest) -> LinkPlan:
    test.steps.begin("Credentials")
    parts = LinkPlan(
        test.site.links[test.name], [device.as_read() for device in test.devices], test.site.scans
    )
    raise_first(parts.credentials.problems)
    return parts


async def _test_polling(test: ConnectionTest) -> None:
    parts, address = _compile(test), cast("HttpLink", test.model).address
    tls = parts.credentials.tls if address.scheme == "https" else None
    await step_connect(test, address.host, tls, parts.model.proxy)
    fetcher = Fetcher(parts.model, parts.credentials, clock=test.clock)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(fetcher.close)
        for name, plan in parts.devices.items():
            test.steps.begin(f"Device {name}")
            try:
                _check_body(test.steps, plan, await fetcher.get(plan.target, plan.selector.decoder))
            except (LinkError, TimeoutError) as error:
                test.steps.failed(explain(error))
    if not parts.devices:
        test.steps.begin("Request")
        test.steps.skipped("the link has no device yet, so the login was not tested")


def _check_body(steps: Steps, plan: DevicePlan, body: bytes) -> None:
    try:
        records = plan.selector.select(body)
    except PayloadError:  # its text quotes the server
        steps.failed(f"found a body that is not {plan.selector.format}: check `path` and `format`")
        return
    if not plan.spec.tags:
        steps.passed(f"the server responded with {plan.selector.format}")
    elif len(records) != 1:
        steps.failed(f"found {len(records)} records for this device, expected 1: check `records` and `where`")
    elif missing := sorted(plan.spec.tags.keys() - read_case(plan.spec, records[0]).keys()):
        steps.failed(
            f"the response has no field for {format_count(len(missing), 'tag')}, such as {missing[0]}"
        )
    else:
        steps.passed(f"the response has the fields of {format_count(len(plan.spec.tags), 'tag')}")


async def _test_webhook(test: ConnectionTest) -> None:
    model = _compile(test).model
    assert model.listen is not None
    await step_listen(test, model.listen, "tcp" if model.cert is None else "tls")


POLLING_TESTER: Final = Tester(run=_test_polling, claims=no_claims, peer_keys=PEER_KEYS)
WEBHOOK_TESTER: Final = Tester(run=_test_webhook, sends_secrets=False)
