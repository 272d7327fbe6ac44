"""Runs the MQTT driver in virtual time, connected to the simulators' broker."""

import asyncio

from gateway.features.demo.ports import free_port
from gateway.kit.simulate.mqtt_broker import local_broker
from tests.conformance.virtual import disable_nagle
from tests.drivers.mqtt.mqtt_driver_rig import Rig
from tests.support.virtual_time import Outside, run
from tests.torture.plant_surroundings import VirtualClock


def run_connected(folder, devices, scenario):
    """Run `await scenario(rig)` once the link is up."""
    clock, port = VirtualClock(), free_port()

    async def main():
        clock.loop = asyncio.get_running_loop()
        disable_nagle(clock.loop)
        async with local_broker("127.0.0.1", port), Rig(folder, devices, port, clock).running() as rig:
            await scenario(rig)

    run(main(), limit_ns=7200 * 10**9, outside=Outside.LOOPBACK)
