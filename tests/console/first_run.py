"""A new gateway that is started by the steps that `gateway init` prints."""

import os
import re
import shlex
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from gateway.features.demo.ports import free_port
from tests.console.api_client import PASSWORD
from tests.console.http_requests import send_request
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

ADDRESS = r"http://\S+#code=\S+"


class FirstRun:
    """Runs `gateway init` in a folder, and then the command that it prints."""

    def __init__(self, folder):
        self.folder, self.url = folder, f"http://127.0.0.1:{free_port()}"
        self._options = {"cwd": folder, "env": {**os.environ, "PYTHONPATH": str(ROOT)}}
        self.printed = self.command("init", "--listen", self.url.removeprefix("http://"))
        with (folder / "gateway.yaml").open("a") as file:  # parallel tests cannot share the default port
            file.write('\nhttp: {listen: "127.0.0.1:0"}\n')
        start = shlex.split(re.search(r"(?m)^    (.* --console)$", self.printed)[1])
        with (folder / "log").open("wb") as log:
            self.process = subprocess.Popen(start, stdout=log, stderr=log, **self._options)

    def command(self, *words):
        command = [sys.executable, "-m", "gateway.cli.main", *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False, **self._options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    @property
    def log(self):
        return (self.folder / "log").read_text()

    def wait_for_log(self, text, count=1):
        until(
            lambda: self.log.count(text) >= count or self.process.poll() is not None,
            f"{count} times {text!r} in the log",
        )
        assert self.log.count(text) >= count, self.log

    def console_pid(self):
        [pid] = [
            pid
            for children in Path(f"/proc/{self.process.pid}/task").glob("*/children")
            for pid in children.read_text().split()
            if b"console_child_main" in Path(f"/proc/{pid}/cmdline").read_bytes()
        ]
        return int(pid)

    def create_administrator(self, address):
        body = {"code": address.partition("=")[2], "name": "anna", "password": PASSWORD}
        return send_request(self.url, "POST", "api/v1/first-administrator", body).code


@contextmanager
def first_run(folder):
    """Run a new gateway and its console in `folder`. It has no administrator yet."""
    run = FirstRun(folder)
    try:
        run.wait_for_log("#code=")
        yield run
    finally:
        run.process.terminate()
        run.process.wait(scaled_timeout(30))
    assert "Traceback" not in run.log, run.log
