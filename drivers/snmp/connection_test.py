"""The console's test: logs in, and reads the first tags of each device."""

from __future__ import annotations

import contextlib
from typing import Final

from drivers.snmp.link_plan import LinkPlan
from drivers.snmp.values import NoValueError, convert
from drivers.snmp.wire.syntax import ABSENT
from gateway.aio.clock import SystemClock
from gateway.core.contracts.connection_test import ConnectionTest, Tester, no_claims
from gateway.core.formatting import format_count
from gateway.kit.browsing import raise_first


async def _run(test: ConnectionTest) -> None:
    from drivers.snmp.client import Client

    test.steps.begin("Connect")
    parts = LinkPlan(test.site.links[test.name], [spec.as_read() for spec in test.devices], test.site.scans)
    raise_first(parts.problems)
    with contextlib.closing(Client(parts.model, parts.secrets.secrets, SystemClock())) as client:
        await client.get([])
        test.steps.passed(f"the agent at {parts.model.host} responds")
        for device, layout in {layout.device: layout for layout in reversed(parts.layouts)}.items():
            test.steps.begin(f"Device {device}")
            items = parts.items[layout][: parts.model.max_objects]
            objects, reasons = await client.get([item.oid for item in items]), []
            for item in items:
                raw = objects[item.oid].value
                if raw is ABSENT and item.fallback:
                    raw = (await client.get([item.fallback]))[item.fallback].value
                try:
                    convert(item.tag, raw)
                except NoValueError as error:
                    reasons += [f"{item.name} at {error.describe(item.oid)}"] if str(error) else []
            if reasons:
                test.steps.failed(f"{len(reasons)} of {format_count(len(items), 'tag')} failed: {reasons[0]}")
            else:
                test.steps.passed(f"read {format_count(len(items), 'tag')}")


TESTER: Final = Tester(run=_run, claims=no_claims, peer_keys=("host", "auth", "privacy"))
