"""Third-party clients list and acknowledge the gateway's alarms."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import subprocess
from typing import Any

import pytest

from tests.drivers.opcua.event_rig import HIGH, SILENT, two_alarms
from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.running_server import url_of
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout, within

pytestmark = pytest.mark.interop


def test_the_alarm_list_of_node_opcua(tmp_path):
    peer = require("node-opcua")

    async def scenario() -> Any:
        async with live_plant(tmp_path) as server:
            server.serve_alarms(two_alarms())
            node = await asyncio.create_subprocess_exec(
                "node",
                f"{peer}/alarms.js",
                url_of(server),
                env=os.environ | {"NODE_PATH": f"{peer}/node_modules"},
                stdout=subprocess.PIPE,
            )
            try:
                out, _ = await within(30, node.communicate())
            finally:
                if node.returncode is None:
                    node.kill()
            return json.loads(out.splitlines()[-1])  # the earlier lines log what it acknowledges

    assert asyncio.run(scenario()) == {
        "before": [
            [f"ns=1;s={HIGH}", True, False, True, 500],
            [f"ns=1;s={SILENT}", True, False, True, 500],
        ],
        "method": "ns=0;i=9111",
        "acknowledged": "Good",
        "again": "BadConditionBranchAlreadyAcked",
        "confirmed": "Good",
        "commented": "Good",
        "after": [f"ns=1;s={HIGH}", True, True, True, 500],
        "left": [[f"ns=1;s={HIGH}", None, True, True, 500], [f"ns=1;s={SILENT}", None, True, True, 500]],
    }


def test_asyncua_receives_and_acknowledges_alarms(tmp_path):
    require("asyncua")
    from asyncua import Client, ua

    logging.getLogger("asyncua").setLevel(logging.ERROR)

    class Events:
        def __init__(self) -> None:
            self.queue: asyncio.Queue[Any] = asyncio.Queue()

        def event_notification(self, event: Any) -> None:
            self.queue.put_nowait(event)

    async def scenario() -> list[Any]:
        alarms = two_alarms()
        async with live_plant(tmp_path) as server:
            server.serve_alarms(alarms)
            events = Events()
            async with Client(url_of(server), timeout=scaled_timeout(4)) as client:
                subscription = await client.create_subscription(50, events)
                every_field = await client.get_event_filter([ua.NodeIds.AlarmConditionType])
                await subscription.subscribe_alarms_and_conditions_with_filter(ua.NodeIds.Server, every_field)
                kind = client.get_node(ua.NodeIds.ConditionType)
                await kind.call_method_with_variants(
                    ua.NodeId(ua.ObjectIds.ConditionType_ConditionRefresh),
                    [ua.Variant.uint32(subscription.subscription_id)],
                )
                seen = [await within(10, events.queue.get()) for _ in range(4)]
                high = next(event for event in seen if event.SourceName == "plant/Ramp")
                await client.get_node(high.NodeId).call_method(
                    ua.NodeId(ua.ObjectIds.AcknowledgeableConditionType_Acknowledge),
                    high.EventId,
                    ua.LocalizedText("seen"),
                )
                seen.append(await within(10, events.queue.get()))
        return [(event.EventType.Identifier, getattr(event, "AckedState/Id", None)) for event in seen]

    marks, received = [2787, 2788], asyncio.run(scenario())
    assert [received[0][0], received[3][0]] == marks
    assert received[1:3] == [(9482, False), (11753, False)]
    assert received[4] == (9482, True)
