"""A reverse proxy is trusted only if its address is configured."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.console.console_in_memory import Gateway, console, send_request
from tests.support.virtual_time import run

PROXY = {"proxy_addresses": ("10.0.0.5", "10.1.0.0/24"), "proxy_user_header": "X-Remote-User"}


@pytest.mark.parametrize(
    ("peer", "headers", "user"),
    [
        ("10.0.0.5", {"X-Remote-User": "anna"}, "anna"),
        ("10.1.0.77", {"X-Remote-User": "anna"}, "anna"),
        ("10.0.0.6", {"X-Remote-User": "anna"}, ""),  # not the proxy
        ("127.0.0.1", {"X-Remote-User": "anna"}, ""),  # local, but not configured
        # claims to come from the proxy
        ("10.0.0.6", {"X-Remote-User": "anna", "X-Forwarded-For": "10.0.0.5"}, ""),
        ("10.0.0.5", {"X-Forwarded-User": "anna"}, ""),  # another header
        ("10.0.0.5", {"X-Remote-User": ["anna", "otto"]}, ""),  # one of them was sent by the browser
    ],
)
def test_user_header_is_accepted_only_from_configured_proxy(
    tmp_path: Path, peer: str, headers: dict[str, str | list[str]], user: str
) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app, **PROXY)
        await send_request(app, "GET", "/api/v1/status", client=peer, **headers)
        assert gateway.requests
        assert {request.proxy_user for request in gateway.requests} == {user}

    run(main())


def test_the_audit_gets_the_address_of_the_browser_behind_a_proxy(tmp_path: Path) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app, **PROXY)
        for peer in ("10.0.0.5", "127.0.0.1", "10.0.0.6"):
            await send_request(
                app, "GET", "/api/v1/status", client=peer, X_Forwarded_For="1.2.3.4, 192.168.7.7"
            )
        assert [request.peer for request in gateway.requests] == ["192.168.7.7", "192.168.7.7", "10.0.0.6"]

    run(main())
