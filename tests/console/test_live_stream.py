"""The live stream: access control, and what a slow browser receives."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.api.management.attention import REST_S
from tests.console.console_in_memory import Gateway, Tab, ask, console, settle, values_of
from tests.virtual_time import run

VERA = {"cookie": "gateway-session=of-vera"}


@pytest.mark.parametrize("confirms", [False, True])
def test_a_slow_browser_gets_the_newest_value_and_no_old_ones(tmp_path: Path, confirms: bool) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.meet(app)
        tab = Tab(app, **VERA)
        tab.say({"catalogue": 7, "tags": [0], "confirms": confirms})
        tab.is_slow = not confirms  # the connection stalls, or a confirming tab stops confirming
        await settle()
        for value in range(2, 50):
            gateway.change(value)
            await settle()
        assert values_of(tab.heard) == [1]
        tab.is_slow = False
        if confirms:
            tab.say("seen")
        await settle()
        assert values_of(tab.heard) == [1, 49]
        await tab.close()

    run(main())


def test_gateway_sends_values_only_while_subscribed_plus_grace_period(tmp_path: Path) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.meet(app)
        await ask(app, "GET", "/login")
        await ask(app, "GET", "/api/v1/status", **VERA)
        assert not gateway.is_followed
        tab = Tab(app, **VERA)
        tab.say({"catalogue": 7})
        await settle()
        assert gateway.is_followed

        async def seconds(count: float) -> None:
            await asyncio.sleep(count)
            gateway.change(2)

        await seconds(2 * REST_S)
        assert gateway.is_followed
        await tab.close()
        await seconds(REST_S - 1)
        assert gateway.is_followed
        await seconds(2)
        assert not gateway.is_followed

    run(main())


@pytest.mark.parametrize("path", ["/live", "/api/v1/live"])
def test_cross_site_and_anonymous_clients_receive_nothing(tmp_path: Path, path: str) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.meet(app)
        same_site = Tab(app, path, **VERA, origin="http://gw1")
        others = [
            Tab(app, path, **VERA, origin="http://evil.example"),
            Tab(app, path, **VERA, sec_fetch_site="cross-site"),
            Tab(app, path),  # not logged in
        ]
        for tab in (same_site, *others):
            tab.say({"catalogue": 7})
        await settle(40)
        assert values_of(same_site.heard) == [1]
        assert [(tab.closed, tab.heard) for tab in others] == [(1008, [])] * 3
        await same_site.close()

    run(main())
