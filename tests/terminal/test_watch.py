"""`gateway watch` against a real HTTP service that runs in a background thread."""

from __future__ import annotations

import io
import signal
import socket
import threading

import pytest
from rich.console import Console

from gateway.core.errors import LinkError
from gateway.terminal import watch as watching
from gateway.terminal.gateway_client import GatewayClient
from gateway.terminal.http_client import NotAGatewayError
from gateway.terminal.table import TableView
from gateway.terminal.watch import interrupted_by_sigterm, refresh, watch
from tests.api.fake_source import FakeSource, point
from tests.support.timeouts import scaled_timeout
from tests.terminal.table_rig import serve_http


def test_client_reads_points_status_and_health_over_one_connection() -> None:
    source = FakeSource()
    source.is_ok = False
    with serve_http(source) as url:
        client = GatewayClient(url)
        assert client.points().points == source.point_list
        assert client.points(since=5).points == []
        assert client.status() == source.status_now
        assert client.health().reasons == ("journal: cannot write",), "503 is an answer too"
        client.close()
    assert source.asked_since == [0, 5]


def test_refused_connection_is_reported_with_advice() -> None:
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{reserved.getsockname()[1]}"
        with pytest.raises(LinkError, match=r"no gateway is responding.*refused.*gateway run DIR") as error:
            watch(url)
    assert url in str(error.value)


def test_server_that_is_not_a_gateway_is_reported() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(
            target=_respond_once, args=(server, b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi")
        )
        thread.start()
        with pytest.raises(NotAGatewayError, match="not from a gateway"):
            watch(f"http://127.0.0.1:{server.getsockname()[1]}")
        thread.join(scaled_timeout(5))


def _respond_once(server: socket.socket, response: bytes) -> None:
    connection, _ = server.accept()
    with connection:
        connection.recv(4096)
        connection.sendall(response)


@pytest.mark.parametrize(
    "url",
    ["ftp://127.0.0.1", "https://127.0.0.1:1", "http://", "///x", "127.0.0.1:99999", "h:x", "http://[1"],
)
def test_invalid_address_is_rejected(url: str) -> None:
    with pytest.raises(NotAGatewayError, match="expected an address such as"):
        GatewayClient(url)


def test_a_bare_host_and_port_is_an_address() -> None:
    assert GatewayClient("127.0.0.1:8080").url == "http://127.0.0.1:8080"


def test_watch_prints_plain_lines_without_a_terminal() -> None:
    source = FakeSource()
    source.point_list = [point("a/x", 1.5, unit="bar", changed=1)]
    console = Console(file=io.StringIO(), width=80)
    with serve_http(source) as url:
        assert watch(url, console=console, for_s=0.3) == 0
    text = console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO
    assert "  a/x 1.5 bar good\n" in text
    assert "\x1b" not in text


def test_watch_restores_the_terminal_on_exit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm-256color")
    console = Console(file=io.StringIO(), width=80, height=24, force_terminal=True)

    def interrupt(_s: float) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(watching.time, "sleep", interrupt)
    with serve_http(FakeSource()) as url:
        assert watch(url, console=console) == 0
    text = console.file.getvalue()  # type: ignore[attr-defined]  # a StringIO
    assert "\x1b[?1049h" in text
    assert text.rindex("\x1b[?1049l") > text.rindex("water_temp"), "back on the normal screen"
    assert "\x1b[?25h" in text, "the cursor is there again"


def test_lost_gateway_is_shown_in_the_view() -> None:
    source, view = FakeSource(), TableView()
    with serve_http(source) as url:
        client = GatewayClient(url)
        assert refresh(view, client) == len(source.point_list)
    assert refresh(view, client) == 0
    assert view.plain_lines(limit=1)[0].startswith(url)
    client.close()


def test_sigterm_raises_an_interrupt_and_the_old_handler_is_restored() -> None:
    before = signal.getsignal(signal.SIGTERM)
    with pytest.raises(KeyboardInterrupt), interrupted_by_sigterm():
        signal.raise_signal(signal.SIGTERM)
    assert signal.getsignal(signal.SIGTERM) is before
