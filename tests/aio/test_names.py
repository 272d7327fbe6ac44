"""Host name resolution: an unresponsive DNS server does not block other links."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable, Iterator

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import Endpoint
from gateway.aio.environment import Environment
from gateway.aio.host.loop import loop_factory
from gateway.aio.transport.dns_lookup import Lookup
from gateway.aio.transport.tcp import TcpOpener
from tests.aio.memory import until
from tests.aio.scripted_session import RecordingOwner
from tests.support.timeouts import scaled_timeout

LOOPS = pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()])


class NameServer(Environment):
    """Names that end in `.slow` wait for `gate`."""

    def __init__(self) -> None:
        super().__init__()
        self.queries: list[str] = []
        self.gate = threading.Event()

    def resolve(self, host: str, port: int) -> list[str]:
        self.queries.append(host)
        if host.endswith(".slow"):
            self.gate.wait(scaled_timeout(8))
            return ["127.0.0.1"]
        if host.endswith(".none"):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        if host.endswith(".two"):  # nothing listens on the first address
            return ["127.0.0.2", "127.0.0.1"]
        return super().resolve(host, port)


@pytest.fixture
def names() -> Iterator[NameServer]:
    server = NameServer()
    with server.as_current():
        yield server


@LOOPS
def test_hanging_lookups_block_neither_other_links_nor_shutdown(
    factory: Callable[[], asyncio.AbstractEventLoop], names: NameServer
) -> None:
    async def main() -> list[str]:
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
            stuck = [
                Endpoint("l", TcpOpener(f"{number}.slow", port), clock=SystemClock(), open_timeout_s=0.05)
                for number in range(12)
            ]
            healthy = Endpoint("f", TcpOpener("localhost", port), clock=SystemClock())
            owner = RecordingOwner()
            tasks = [loop.create_task(endpoint.keep_connected(RecordingOwner())) for endpoint in stuck]
            tasks.append(loop.create_task(healthy.keep_connected(owner)))
            await until(
                lambda: healthy.state.value == "up" and all(endpoint.last_error for endpoint in stuck)
            )
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            return [endpoint.last_error for endpoint in stuck]

    with asyncio.Runner(loop_factory=factory) as runner:
        reasons = runner.run(main())
    assert not names.gate.is_set()  # the loop ended although the lookups never returned
    assert reasons[3] == "no DNS response for 3.slow within 0.05 s"
    names.gate.set()


def test_late_lookup_result_is_used_by_the_next_attempt(names: NameServer) -> None:
    async def main() -> None:
        lookup = Lookup("plc.slow", 502)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.02):
                await lookup.addresses()
        under_way = [lookup.is_in_progress]
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.02):
                await lookup.addresses()
        assert names.queries == ["plc.slow"]  # one lookup thread for all attempts
        names.gate.set()
        assert await lookup.addresses() == ["127.0.0.1"]
        under_way.append(lookup.is_in_progress)
        assert await lookup.addresses() == ["127.0.0.1"]
        assert names.queries == ["plc.slow"] * 2
        assert under_way == [True, False]

    asyncio.run(main())


def test_ip_addresses_skip_the_lookup_and_invalid_names_raise(names: NameServer) -> None:
    async def main() -> None:
        for address in ("127.0.0.1", "::1", "fe80::1%lo"):
            assert await Lookup(address, 502).addresses() == [address]
        assert names.queries == []
        with pytest.raises(socket.gaierror):
            await Lookup("plc.none", 502).addresses()
        with pytest.raises(OSError, match="is not a valid host name"):
            await Lookup("a" * 70 + ".example", 502).addresses()

    asyncio.run(main())


@LOOPS
def test_second_address_is_tried_and_unknown_name_is_reported(
    factory: Callable[[], asyncio.AbstractEventLoop], names: NameServer
) -> None:
    async def main() -> tuple[str, str]:
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
            two = Endpoint("t", TcpOpener("plc.two", port), clock=SystemClock())
            none = Endpoint("n", TcpOpener("plc.none", port), clock=SystemClock())
            tasks = [loop.create_task(endpoint.keep_connected(RecordingOwner())) for endpoint in (two, none)]
            await until(lambda: two.state.value == "up" and bool(none.last_error))
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        return two.address, none.last_error

    with asyncio.Runner(loop_factory=factory) as runner:
        address, reason = runner.run(main())
    assert address.startswith("plc.two:")
    assert reason == "cannot resolve the host name: Name or service not known"
    assert set(names.queries) == {"plc.two", "plc.none"}
