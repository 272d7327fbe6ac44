"""A request without a response names the timeout, through the library's own protocol."""

import asyncio

import pytest
from asyncua import ua

from drivers.opcua.client.connection.session import ServerSession, describe_error, new_client
from drivers.opcua.client.receiving.publishing import Publisher
from drivers.opcua.client.receiving.subscriptions import Subscription
from drivers.opcua.client.writes.outcomes import failure_of
from gateway.core.command import Command
from gateway.core.errors import LinkError
from tests.aio.memory import LoopClock
from tests.support.virtual_time import run

COMMAND = Command(id="1", device="d", tag="t", value=1, issuer="", received_ns=0, deadline_monotonic_ns=0)


class CutLine(asyncio.Transport):
    def write(self, data): ...

    def get_write_buffer_size(self):
        return 0


@pytest.mark.parametrize("request_type", [ua.ReadRequest, ua.WriteRequest, ua.CallRequest])
def test_the_reason_names_the_timeout(request_type):
    async def main():
        client = new_client("opc.tcp://127.0.0.1:4840", 5)
        client.uaclient._make_protocol().connection_made(CutLine())
        client.uaclient.protocol.pre_request_hook = None  # it would wait for a session
        with pytest.raises(TimeoutError) as raised:
            await ServerSession(client, "", 5).send(request_type())
        assert describe_error(raised.value) == "no response within 5 s"
        assert failure_of(COMMAND, raised.value).reason == "no response within 5 s"

    run(main())


@pytest.mark.parametrize(("write_at_s", "dropped_at_s"), [(None, 10), (8, 13), (1, 10)])
def test_a_silent_subscription_leaves_a_write_its_whole_timeout(write_at_s, dropped_at_s):
    async def main():
        client, loop = new_client("opc.tcp://127.0.0.1:4840", 5), asyncio.get_running_loop()
        client.uaclient._make_protocol().connection_made(CutLine())
        client.uaclient.protocol.pre_request_hook = None
        session, began_s = ServerSession(client, "", 5), loop.time()
        publisher = Publisher(
            session, {1: Subscription(1, interval_ms=1000, keep_alive_count=5)}, None, LoopClock()
        )
        publisher.reset_watchdog()
        watching = asyncio.create_task(publisher._watch())
        if write_at_s is not None:
            await asyncio.sleep(write_at_s)
            writing = asyncio.create_task(session.send(ua.WriteRequest()))
        with pytest.raises(LinkError, match="subscription timed out"):
            await watching
        assert loop.time() - began_s == pytest.approx(dropped_at_s)
        if write_at_s is not None:
            assert isinstance(writing.exception(), TimeoutError)

    run(main())
