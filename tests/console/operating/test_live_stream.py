"""The live stream: access control, and what a slow browser receives."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.api.management.tags.change_subscription import IDLE_TIMEOUT_S
from gateway.api.management.tags.live import LiveChanges
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.values.image import Image
from tests.aio.memory import LoopClock
from tests.console.console_in_memory import (
    Gateway,
    Tab,
    console,
    run_loop_iterations,
    send_request,
    values_of,
)
from tests.support.virtual_time import run

VERA = {"cookie": "gateway-session=of-vera"}


@pytest.mark.parametrize("confirms", [False, True])
def test_a_slow_browser_gets_the_newest_value_and_no_old_ones(tmp_path: Path, confirms: bool) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app)
        tab = Tab(app, **VERA)
        tab.send_json({"catalogue": 7, "tags": [0], "confirms": confirms})
        tab.is_slow = not confirms  # the connection stalls, or a confirming tab stops confirming
        await run_loop_iterations()
        for value in range(2, 50):
            gateway.change(value)
            await run_loop_iterations()
        assert values_of(tab.received) == [1]
        tab.is_slow = False
        if confirms:
            tab.send_json("seen")
        await run_loop_iterations()
        assert values_of(tab.received) == [1, 49]
        await tab.close()

    run(main())


def test_gateway_sends_values_only_while_subscribed_plus_grace_period(tmp_path: Path) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app)
        await send_request(app, "GET", "/login")
        await send_request(app, "GET", "/api/v1/status", **VERA)
        assert not gateway.is_subscribed
        tab = Tab(app, **VERA)
        tab.send_json({"catalogue": 7})
        await run_loop_iterations()
        assert gateway.is_subscribed

        async def seconds(count: float) -> None:
            await asyncio.sleep(count)
            gateway.change(2)

        await seconds(2 * IDLE_TIMEOUT_S)
        assert gateway.is_subscribed
        await tab.close()
        await seconds(IDLE_TIMEOUT_S - 1)
        assert gateway.is_subscribed
        await seconds(2)
        assert not gateway.is_subscribed

    run(main())


@pytest.mark.parametrize("path", ["/live", "/api/v1/live"])
def test_cross_site_and_anonymous_clients_receive_nothing(tmp_path: Path, path: str) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app)
        same_site = Tab(app, path, **VERA, origin="http://gw1")
        others = [
            Tab(app, path, **VERA, origin="http://evil.example"),
            Tab(app, path, **VERA, sec_fetch_site="cross-site"),
            Tab(app, path),  # not logged in
        ]
        for tab in (same_site, *others):
            tab.send_json({"catalogue": 7})
        await run_loop_iterations(40)
        assert values_of(same_site.received) == [1]
        assert [(tab.closed, tab.received) for tab in others] == [(1008, [])] * 3
        await same_site.close()

    run(main())


@pytest.mark.parametrize(
    ("value", "shown"),
    [(b"\x01\xff", "01ff"), ([1.5, float("nan")], "[1.5,null]"), ({"id": [b"\xab"]}, '{"id":["ab"]}')],
)
def test_bytes_arrays_and_structures_reach_the_browser_as_text(tmp_path, value, shown):
    async def main():
        type_ = ValueType.BYTES if isinstance(value, bytes) else ValueType.STRUCTURE
        layout = Layout(device="oven", scan="", points=[Point(device="oven", tag="0", type=type_)])
        image = Image([layout])
        image.update(Batch(layout=layout, values=(value,), received_ns=1, monotonic_ns=1))
        live = LiveChanges(lambda: image, clock=LoopClock())
        live.set_groups([layout], {}, version="")
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app)
        tab = Tab(app, **VERA)
        tab.send_json({"catalogue": 7})
        await run_loop_iterations()
        gateway.change(*live.changes().groups[0].values)
        await run_loop_iterations()
        assert values_of(tab.received) == [1, shown]
        await tab.close()

    run(main())
