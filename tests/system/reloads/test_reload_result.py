"""`gateway service reload`, which `systemctl reload` runs, reports the result of the reload."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.system.process import Gateway, until

pytestmark = pytest.mark.kills

CONFIG = {"version": 1, "gateway": {"name": "gw1"}, "http": {"listen": "127.0.0.1:0"}}


def test_the_exit_status_is_the_result_of_the_reload(tmp_path):
    gateway = Gateway(tmp_path, CONFIG)

    def reload(state):
        command = [sys.executable, "-m", "gateway", "service", "reload", str(gateway.running.pid)]
        environment = os.environ | {"STATE_DIRECTORY": str(state)}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    gateway.start()
    try:
        gateway.configure(CONFIG | {"pumps": {}})
        rejected = reload(gateway.state)
        assert rejected.returncode == 78
        assert "found unknown section 'pumps'" in rejected.stderr

        gateway.configure(CONFIG | {"scan": {"fast": "1s"}})
        assert reload(gateway.state).returncode == 0
        gateway.await_log("configuration applied")

        without_socket = reload(tmp_path)
        assert (without_socket.returncode, "sent SIGHUP" in without_socket.stdout) == (0, True)
        until(lambda: "configuration unchanged" in gateway.log, "the reload by SIGHUP")
    finally:
        gateway.kill()
