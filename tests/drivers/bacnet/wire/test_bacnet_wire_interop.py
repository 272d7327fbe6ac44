"""The client against bacpypes3 and rusty-bacnet, and its frames in Wireshark."""

import asyncio

import pytest

from drivers.bacnet.wire.frames import Address
from gateway.features.demo.ports import free_port
from tests.drivers.bacnet.wire.interop_rig import client, device, exercise, routed_site
from tests.drivers.dicom.namespace import run_in_namespace
from tests.support.peers import require

pytestmark = pytest.mark.interop


def test_every_service_with_bacpypes3():
    """Its segments are also longer than the agreed maximum."""
    port = free_port()

    async def main():
        with client("127.0.0.1", broadcast=("127.255.255.255", port)) as network:
            address, i_am = await network.find(100)
            assert (address, i_am.instance) == (Address("127.0.0.1", port), 100)
            await exercise(network, address, 100)

    with device("bacpypes3", 100, f"127.0.0.1/8:{port}"):
        asyncio.run(main())


def test_rusty_bacnet_behind_a_router_and_a_bbmd(tmp_path):
    for peer in ("bacpypes3", "rusty-bacnet", "ip", "tshark", "text2pcap"):
        require(peer)
    run_in_namespace(routed_site, tmp_path)
