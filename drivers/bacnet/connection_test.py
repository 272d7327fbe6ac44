"""The console's test of a BACnet link: open the port, find each device, and read one of its tags."""

from __future__ import annotations

import asyncio
from typing import Final

from drivers.bacnet.link_plan import DevicePlan, LinkPlan
from drivers.bacnet.models import BacnetLink
from drivers.bacnet.network import Network
from drivers.bacnet.remote import RemoteDevice, make_network
from drivers.bacnet.routed_line import RoutedLines
from drivers.bacnet.wire.services import PropertyError
from gateway.aio.clock import SystemClock
from gateway.core.contracts.connection_test import WAIT_S, ConnectionTest, Tester
from gateway.core.errors import LinkError
from gateway.core.formatting import format_count

_DISCOVERY_NS: Final = 1_000_000_000


async def _test(test: ConnectionTest) -> None:
    link: BacnetLink = test.model
    test.steps.begin("Listen")
    with make_network(link, SystemClock()) as network:
        test.steps.passed(f"opened UDP port {link.listen}")
        for spec in test.devices:
            test.steps.begin(f"Device {spec.name}")
            plan = LinkPlan(test.site.links[test.name], [spec], test.site.scans)
            await _test_device(test, network, plan.devices[spec.name])
        if not test.devices:
            test.steps.begin("Who-Is")
            found = await network.discover(None, None, wait_ns=_DISCOVERY_NS)
            if found:
                test.steps.passed(f"{format_count(len(found), 'device')} responded")
            elif network.registration_problem:
                raise LinkError(network.registration_problem)
            else:
                test.steps.skipped("no device responded; devices with `address` do not need Who-Is")


async def _test_device(test: ConnectionTest, network: Network, device: DevicePlan) -> None:
    clock = SystemClock()
    remote = RemoteDevice(device.model, network, RoutedLines(clock), clock)
    try:
        async with asyncio.timeout(2 * WAIT_S):
            await remote.bind()
    except TimeoutError:
        where = device.model.address or "Who-Is"
        raise LinkError(f"{where}: timeout: no response from instance {device.model.instance}") from None
    found = f"found instance {device.model.instance} at {remote.address}"
    groups = [*device.polled, *filter(None, [device.subscribed])]
    if not groups:
        test.steps.passed(found)
        return
    item = groups[0].items[0]
    result = await remote.read(item.reference)
    if isinstance(result, PropertyError):
        test.steps.failed(f"{found}, but cannot read the tag {item.tag}: {result}")
    else:
        test.steps.passed(f"{found}, and read the tag {item.tag}")


TESTER: Final = Tester(run=_test, sends_secrets=False)
