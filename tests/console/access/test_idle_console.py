"""An idle console leaves its sockets to a small process, and no client can tell."""

from __future__ import annotations

import os
import signal
import socket
import ssl
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from gateway.api.certificates import OWN, OWN_KEY
from gateway.api.users.store import Role, UserStore
from gateway.console import holder
from gateway.console.middleware import BURST, PER_S
from gateway.console.server import IDLE_S
from gateway.disk.state_directory import CONSOLE_FILES
from gateway.features.demo.ports import free_port
from tests.console.api_client import PASSWORD
from tests.console.console_process import config
from tests.console.http_requests import log_in, send_request
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until

# The console of `gateway run --console`, with shorter times. It stays on loopback even with TLS.
PROGRAM = """
import runpy, gateway.console.server as server
import gateway.api.management.tags.change_subscription as subscription
subscription.IDLE_TIMEOUT_S = 0.2
server.IDLE_S, server.IDLE_CHECK_S = 0.2, 0.05
server._split = lambda listen: ("127.0.0.1", int(listen.rpartition(":")[2]))
runpy.run_module("gateway.cli.consoles.console_child_main", run_name="__main__")
"""


class Site:
    def __init__(self, stack, folder, plant, host="127.0.0.1", **settings):
        self._config, self.port = config(plant), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.gateway = Gateway(
            folder, {**self._config, "console": {"listen": f"{host}:{self.port}", **settings}}
        )
        UserStore(self.gateway.state).add("anna", Role.ADMINISTRATOR, PASSWORD)
        self.gateway.start()
        stack.callback(self.gateway.kill)
        self._log = folder / "console.log"
        command = [sys.executable, "-c", PROGRAM, str(self.gateway.state), str(os.getpid())]
        output = stack.enter_context(self._log.open("wb"))
        self.holder = stack.enter_context(subprocess.Popen(command, stderr=output, cwd=ROOT))
        stack.callback(self.holder.kill)
        until(lambda: "console listens" in self.log, lambda: self.log)
        self.await_idle()

    @property
    def log(self):
        return self._log.read_text()

    def consoles(self):
        pid = self.holder.pid
        return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]

    def await_idle(self):
        until(lambda: not self.consoles(), lambda: f"an idle console: {self.log}")
        assert self.holder.poll() is None, self.log

    def listed(self):
        return self.gateway.status()["services"].get("management")

    def configure(self, **settings):
        self.gateway.configure({**self._config, "console": settings})
        self.gateway.reload()


@pytest.fixture
def start(plant, tmp_path):
    with ExitStack() as stack:
        yield lambda **settings: Site(stack, tmp_path, plant, **settings)
    assert "Traceback" not in (tmp_path / "console.log").read_text()


@pytest.mark.integration
def test_a_login_and_the_status_outlast_the_process(start):
    site = start()
    assert site.listed() == [site.url]
    token = log_in(site.url, "anna", PASSWORD)
    site.await_idle()
    assert send_request(site.url, "GET", "api/v1/session", token=token).json["name"] == "anna"
    site.await_idle()
    assert site.listed() == [site.url]
    assert site.log.count("The console is at") == 1
    site.holder.terminate()
    assert site.holder.wait(scaled_timeout(10)) == 0


@pytest.mark.integration
@pytest.mark.parametrize("pauses_s", [(0.21, 0), pytest.param((0.19, 0.21, 0.25, 0), marks=pytest.mark.long)])
def test_no_request_is_lost_around_the_end_of_a_process(start, pauses_s):
    site = start()
    for pause_s in pauses_s:
        assert send_request(site.url, "GET", "login").code == 200
        time.sleep(pause_s)


@pytest.mark.integration
def test_an_open_connection_keeps_the_process_and_a_crash_is_reported(start):
    site = start()
    with socket.create_connection(("127.0.0.1", site.port)):
        assert send_request(site.url, "GET", "login").code == 200
        [console] = site.consoles()
        time.sleep(1)
        assert site.consoles() == [console]
        os.kill(console, signal.SIGKILL)
        assert site.holder.wait(scaled_timeout(10)) == 137
    assert "the console was ended by signal 9" in site.log


@pytest.mark.integration
def test_an_idle_console_follows_a_new_address_and_a_restarted_gateway(start):
    site, port = start(), free_port()
    site.configure(listen=f"127.0.0.1:{port}", notice="Hall 7")
    url = f"http://127.0.0.1:{port}"
    until(lambda: site.listed() == [url], "the new address")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", site.port))
    site.await_idle()
    site.gateway.kill()
    site.gateway.start()
    until(lambda: site.listed() == [url], "the console at the new gateway")
    site.await_idle()
    assert b"Hall 7" in send_request(url, "GET", "login").body


@pytest.mark.integration
def test_the_page_of_a_proxy_user_stays_valid(start):
    site = start(proxy={"addresses": ["127.0.0.1"], "user_header": "X-User"})

    def csrf_token():
        page = send_request(site.url, "GET", "users", **{"X-User": "anna"}).body
        return page.partition(b'data-csrf="')[2].partition(b'"')[0]

    first = csrf_token()
    site.await_idle()
    assert csrf_token() == first != b""


@pytest.mark.integration
def test_the_certificate_stays_even_if_it_cannot_be_renewed(start):
    site = start(host="0.0.0.0")
    first = ssl.get_server_certificate(("127.0.0.1", site.port))
    site.await_idle()
    for name in (OWN, OWN_KEY):
        (site.gateway.state / CONSOLE_FILES / name).write_text("damaged")
    assert ssl.get_server_certificate(("127.0.0.1", site.port)) == first
    until(lambda: "cannot renew the certificate" in site.log, lambda: site.log)


def test_idling_gives_no_client_more_requests():
    assert BURST / PER_S < IDLE_S


def test_the_holder_imports_little():
    program = "import sys; exec(open(sys.argv[1]).read(), {'__name__': ''}); print(*sys.modules)"
    command = [sys.executable, "-I", "-S", "-c", program, holder.__file__]
    modules = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    assert "socket" in modules
    assert len(modules) < 60, modules
