"""A persistent link: reconnection backoff, one log line per change, and cancellation in every phase."""

from __future__ import annotations

import asyncio
import gc
import logging
import random
import socket
from collections.abc import Awaitable, Callable
from itertools import pairwise
from typing import TypeAlias

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import Endpoint, LinkState, Reopen
from gateway.aio.host.loop import loop_factory
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport.tcp import TcpOpener
from tests.aio.memory import LoopClock, Network, until
from tests.aio.scripted_session import RecordingOwner
from tests.support.timeouts import scaled_timeout, within
from tests.support.virtual_time import now_ns, run

S = 1_000_000_000
Task: TypeAlias = asyncio.Task[None]


def run_endpoint(
    script: Callable[[Endpoint, RecordingOwner, Network, Task], Awaitable[None]],
    *,
    network: Network | None = None,
    rng: random.Random | None = None,
) -> RecordingOwner:
    """Run a script against a reconnecting endpoint in virtual time, then cancel it if the script has not."""
    owner = RecordingOwner()

    async def main() -> None:
        world = network or Network()
        world.install()
        endpoint = Endpoint(
            "plc1",
            TcpOpener("10.0.0.11", 502),
            clock=LoopClock(),
            open_timeout_s=5,
            backoff=Backoff(first_s=1, limit_s=30, rng=rng or random.Random(1)),
        )
        task = asyncio.get_running_loop().create_task(endpoint.keep_connected(owner))
        await script(endpoint, owner, world, task)
        task.cancel()
        await asyncio.wait([task])
        assert endpoint.state is LinkState.DOWN
        assert not [wire for wire in world.wires if wire.is_open]

    run(main())
    return owner


def test_backoff_grows_with_jitter_up_to_the_cap() -> None:
    network = Network()
    network.is_listening = False

    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(300)

    assert run_endpoint(script, network=network).events == []
    at = network.attempts_ns
    waits = [(later - sooner) / S for sooner, later in pairwise(at)]
    for attempt, wait in enumerate(waits):
        full = min(30, 2**attempt)
        assert full / 2 - 1e-6 <= wait <= full + 1e-6
    assert len(set(waits)) == len(waits)
    assert len(waits) >= 12


def test_backoff_resets_only_after_a_stable_connection() -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        for _ in range(8):  # the peer accepts and closes immediately
            await until(lambda: bool(world.wires) and world.wire.is_open)
            world.wire.close_by_peer()
            await asyncio.sleep(0.02)
        assert world.attempts_ns[-1] - world.attempts_ns[-2] > 14 * S
        await until(lambda: world.wire.is_open)
        await asyncio.sleep(10)
        lost_ns = now_ns()
        world.wire.reset()
        await asyncio.sleep(2)
        assert world.attempts_ns[-1] - lost_ns <= S

    run_endpoint(script)


def test_unanswered_connection_attempt_times_out() -> None:
    network = Network()
    network.is_reachable = False

    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(1)
        assert (endpoint.state, endpoint.last_error) == (LinkState.CONNECTING, "")
        await asyncio.sleep(4.01)
        assert (endpoint.state, endpoint.last_error) == (LinkState.DOWN, "no connection within 5 s")
        network.is_reachable = True
        await asyncio.sleep(2)
        assert endpoint.state is LinkState.UP

    run_endpoint(script, network=network)


def test_long_outage_logs_each_reason_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "gateway.link")

    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(10)
        world.is_listening = False
        world.wire.reset()
        await asyncio.sleep(600)
        assert endpoint.last_error == "connection refused: nothing is listening on that port"
        world.is_listening = True
        await asyncio.sleep(60)

    run_endpoint(script)
    lines = [(record.levelname, record.message) for record in caplog.records]
    assert lines == [
        ("INFO", "link is up"),
        ("WARNING", "link is down, reconnecting"),
        ("WARNING", "link is still down, for a different reason"),
        ("INFO", "link is up again"),
    ]


def test_link_dropped_by_the_owner_reconnects() -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(1)
        endpoint.drop("broker is silent")
        await asyncio.sleep(2)
        assert owner.events == ["up", ("down", "broker is silent"), "up"]

    run_endpoint(script)


@pytest.mark.parametrize("when_s", [0.0, 0.5, 5.2, 7.0], ids=["start", "connecting", "waiting", "again"])
def test_cancel_while_disconnected_returns_immediately(when_s: float) -> None:
    network = Network()
    network.is_reachable = False

    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(when_s)
        before = now_ns()
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()
        assert now_ns() == before

    assert run_endpoint(script, network=network).events == []


@pytest.mark.parametrize("turns", range(6))
def test_cancel_at_any_step_of_connecting_leaves_no_open_link(turns: int) -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        await asyncio.sleep(1)
        assert owner.events.count("up") == len([event for event in owner.events if event[0] == "down"])

    run_endpoint(script)


def test_cancel_while_connected_sends_final_data_and_closes() -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(1)
        task.cancel()
        await asyncio.wait([task])
        assert world.wire.sent == [b"bye"]
        assert owner.events == ["up", "closing", ("down", "stopping")]

    run_endpoint(script)


def test_cancel_with_a_stalled_peer_returns_within_a_second() -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(1)
        world.wire.is_stalled = True
        before = now_ns()
        task.cancel()
        await asyncio.wait([task])
        assert now_ns() - before <= S
        assert owner.events[-1] == ("down", "stopping")

    run_endpoint(script)


def test_owner_exception_propagates() -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        def react(event: object) -> None:
            if event == b"in":
                raise ZeroDivisionError

        owner.react = react
        await asyncio.sleep(1)
        world.wire.feed(b"in")
        await asyncio.wait([task], timeout=10)
        assert isinstance(task.exception(), ZeroDivisionError)

    assert run_endpoint(script).events[-1][0] == "down"


@pytest.mark.parametrize("is_up", [True, False])
def test_owner_timer_exception_propagates(is_up: bool) -> None:
    network = Network()
    network.is_listening = is_up

    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(0.1)
        endpoint.fail(ZeroDivisionError("timer"))
        endpoint.fail(ValueError("second"))
        await asyncio.wait([task], timeout=10)
        assert isinstance(task.exception(), ZeroDivisionError)
        endpoint.fail(ValueError("the endpoint has stopped"))

    run_endpoint(script, network=network)


def test_cancellation_takes_precedence_over_an_error() -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        await asyncio.sleep(1)
        endpoint.fail(ZeroDivisionError("timer"))
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    run_endpoint(script)


@pytest.mark.parametrize("when", list(Reopen))
def test_expected_disconnect_reopens_without_log_or_backoff(
    when: Reopen, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "gateway.link")

    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        owner.react = lambda what: endpoint.reopen(when) if what[0] == "down" else None
        await asyncio.sleep(1)
        for count in range(2, 5):
            world.wire.close_by_peer()
            await asyncio.sleep(0.001)
            assert endpoint.state is LinkState.UP
            if when is Reopen.ON_DEMAND:
                await asyncio.sleep(100)
                assert len(world.wires) == count - 1
                endpoint.wake()
                await asyncio.sleep(0.001)
            assert len(world.wires) == count
        assert [record.message for record in caplog.records] == ["link is up"]
        world.is_listening = False
        world.wire.reset()
        await asyncio.sleep(0.001)
        endpoint.flush()
        await asyncio.sleep(0.001)
        assert endpoint.state is LinkState.DOWN
        assert endpoint.last_error == "connection refused: nothing is listening on that port"

    run_endpoint(script)


@pytest.mark.parametrize("made_progress", [False, True])
def test_futile_connections_get_the_backoff_whatever_the_owner_expects(*, made_progress: bool) -> None:
    async def script(
        endpoint: Endpoint, owner: RecordingOwner, world: Network, task: asyncio.Task[None]
    ) -> None:
        def react(what: tuple[object, ...]) -> None:
            if what[0] == "down":
                endpoint.reopen(Reopen.AT_ONCE, made_progress=made_progress)

        owner.react = react
        for _ in range(100):
            await asyncio.sleep(0.1)
            if world.wire.is_open:
                world.wire.close_by_peer()
        assert len(world.wires) == 100 if made_progress else len(world.wires) < 12

    run_endpoint(script)


# --- real sockets -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()], ids=["asyncio", "fastest"])
@pytest.mark.parametrize("turns", [0, 1, 2, 3, 5, 50])
def test_nothing_is_left_open_on_real_sockets(
    turns: int, factory: Callable[[], asyncio.AbstractEventLoop]
) -> None:
    """No socket leaks, wherever the task is cancelled between its start and an established link."""
    owner = RecordingOwner()

    async def main() -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            endpoint = Endpoint("l", TcpOpener("127.0.0.1", listener.getsockname()[1]), clock=SystemClock())
            task = asyncio.get_running_loop().create_task(endpoint.keep_connected(owner))
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task], timeout=scaled_timeout(5))
            assert task.done()
            await asyncio.sleep(0)

    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(main())
    gc.collect()  # a socket left open would be a ResourceWarning here, and warnings are errors
    assert owner.events.count("up") == len([event for event in owner.events if event[0] == "down"])


@pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()], ids=["asyncio", "fastest"])
def test_keepalive_and_user_timeout_are_set(factory: Callable[[], asyncio.AbstractEventLoop]) -> None:
    async def main() -> tuple[int, int]:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            up = asyncio.Event()
            owner = RecordingOwner()
            owner.react = lambda what: up.set() if what == "up" else None
            endpoint = Endpoint("l", TcpOpener("127.0.0.1", listener.getsockname()[1]), clock=SystemClock())
            task = asyncio.get_running_loop().create_task(endpoint.keep_connected(owner))
            await within(5, up.wait())
            assert endpoint._pump is not None
            assert endpoint._pump._transport is not None
            local_socket = endpoint._pump._transport.get_extra_info("socket")
            options = (
                local_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT),
                local_socket.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE),
            )
            task.cancel()
            await asyncio.wait([task])
            return options

    with asyncio.Runner(loop_factory=factory) as runner:
        assert runner.run(main()) == (60_000, 1)


def test_reason_is_available_in_the_link_down_callback() -> None:
    reasons: list[str] = []

    async def script(endpoint: Endpoint, owner: RecordingOwner, network: Network, _task: Task) -> None:
        owner.react = lambda what: reasons.append(endpoint.reason_down) if what[0] == "down" else None
        assert endpoint.reason_down == "the link is not open yet"
        await until(lambda: "up" in owner.events)
        network.wire.reset()
        await until(lambda: bool(reasons))

    run_endpoint(script)
    assert reasons[0] == "connection reset by peer"


def test_real_refused_connection_has_a_readable_error() -> None:
    async def main() -> str:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
        endpoint = Endpoint("l", TcpOpener("127.0.0.1", port), clock=SystemClock())
        task = asyncio.get_running_loop().create_task(endpoint.keep_connected(RecordingOwner()))
        await until(lambda: bool(endpoint.last_error))
        task.cancel()
        await asyncio.wait([task])
        return endpoint.last_error

    assert asyncio.run(main()) == "connection refused: nothing is listening on that port"
