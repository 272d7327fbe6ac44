"""A command that the broker has not received is neither reported as published nor sent later."""

import asyncio

import pytest

from gateway.kit.mqtt.subscriber import PublishUnconfirmed
from tests.kit.mqtt.subscriber_rig import Driver, ScriptedBroker, until
from tests.support.cable import private_network
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("qos", [0, 1])
def test_a_command_during_a_cut_is_unconfirmed_and_discarded(qos):
    async def main(cable):
        timeout = f"{round(scaled_timeout(1000))}ms"
        async with ScriptedBroker() as broker, Driver(broker.port, connect_timeout=timeout) as driver:
            await until(lambda: driver.subscriber.is_subscribed)
            cable.lose(broker.port, b"valve/move")
            with pytest.raises(PublishUnconfirmed, match="did not confirm the message"):
                await driver.subscriber.publish("valve/move", b"90", qos=qos, is_command=True)
            assert cable.count_dropped()
            assert cable.count_unacknowledged(broker.port) == 0

    with private_network() as cable:
        asyncio.run(main(cable))
