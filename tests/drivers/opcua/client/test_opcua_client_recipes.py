"""Several values in one Write request, against node-opcua's server."""

import asyncio

import pytest

from gateway.core.command import Outcome
from tests.drivers.opcua.node_server import node_server
from tests.drivers.opcua.reading_client import reading
from tests.support.peers import require

pytestmark = pytest.mark.interop

VERIFIED = "write: {verify: readback, within: 30s}"
TAGS = (
    f'level: {{at: "ns=1;s=Level", {VERIFIED}}}, count: {{at: /Press/Count, type: int, {VERIFIED}}}, '
    'same: {at: "ns=1;s=Count", type: int, write: {}}, doubt: {at: /Press/Doubt, write: {}}, '
    'limit: {at: "i=11705", type: int, write: {}}'  # MaxNodesPerRead, which is read-only
)


def test_each_value_of_one_request_has_its_own_type_and_result(tmp_path):
    """The server reads at most three nodes at once, which the lookup of four types must respect."""
    require("asyncua")

    async def scenario():
        async with node_server(tmp_path) as port, reading(tmp_path, f"127.0.0.1:{port}", TAGS) as client:
            await client.until(lambda: client.value("count") == client.value("same") == (7, "good"))
            await client.until(lambda: client.driver._commands.session)
            values = {"level": 2.5, "limit": 9, "count": -4, "doubt": 1.5, "same": 1}
            commands = [client.command(tag, value) for tag, value in values.items()]
            assert client.driver.batch_length(commands) == 4, "a node is in a request only once"
            outcomes = [result.outcome for result in await client.driver.execute_combined(commands)]
            assert outcomes == [
                Outcome.VERIFIED, Outcome.REJECTED, Outcome.VERIFIED, Outcome.SENT, Outcome.REJECTED
            ]  # fmt: skip
            await client.until(lambda: client.value("same") == (-4, "good"))

    asyncio.run(scenario())
