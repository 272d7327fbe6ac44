"""The console survives a `console: listen` whose port is taken."""

from __future__ import annotations

import socket
import subprocess
import sys

import pytest

from gateway.features.demo.ports import free_port
from tests.console.console_process import config
from tests.system.process import Gateway
from tests.system.waiting import until


@pytest.mark.integration
def test_the_console_reports_a_taken_port_and_returns_to_its_address(plant, tmp_path):
    site, address = config(plant), f"127.0.0.1:{free_port()}"
    gateway, log = Gateway(tmp_path, {**site, "console": {"listen": address}}), tmp_path / "console.log"

    def listen_on(new_address):
        gateway.configure({**site, "console": {"listen": new_address}})
        gateway.reload()

    gateway.start()
    command = [sys.executable, "-P", "-m", "gateway.cli.main", "console", "--state", str(gateway.state)]
    with (
        log.open("wb") as output,
        socket.create_server(("127.0.0.1", 0)) as taken,
        subprocess.Popen(command, stdout=output, stderr=output) as console,
    ):
        try:
            until(lambda: "console listens" in log.read_text(), "a console that listens")
            listen_on(f"127.0.0.1:{taken.getsockname()[1]}")
            until(lambda: "Address already in use" in log.read_text(), "the reason in the log")
            listen_on(address)
            until(lambda: log.read_text().count("console listens") == 2, "the console at its old address")
        finally:
            console.kill()
            gateway.kill()
    assert "Traceback" not in log.read_text()
