"""The console process keeps serving when a scanner fills its listener with idle connections."""

from __future__ import annotations

import contextlib
import socket
from urllib.parse import urlsplit

import pytest

from gateway.console.server import CONNECTIONS_MAX
from tests.console.console_process import Console
from tests.console.http_requests import send_request
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until


@pytest.mark.integration
@reaches("gateway.console.server.CONNECTIONS_MAX")
def test_pages_are_served_and_the_gateway_reports_the_full_listener(console: Console) -> None:
    address = "127.0.0.1", urlsplit(console.url).port or 0
    with contextlib.ExitStack() as stack:
        idle = [
            stack.enter_context(socket.create_connection(address, scaled_timeout(10)))
            for _ in range(CONNECTIONS_MAX + 20)
        ]
        assert idle[10].recv(1) == b""
        assert send_request(console.url, "GET", "api/v1/entry").code == 200
        assert send_request(console.url, "POST", "api/v1/session", b'{"x":' + b"[" * 10_000).code == 400
        until(lambda: b"console" in console.gateway.get("/healthz").body, "a warning about the console")
    assert console.log.count("evicted to free a slot") == 1
