"""The terminals of a user who follows a page of the manual.

Use them only in `run_in_namespace`: the pages use standard ports, and programs exit with the namespace.
"""

import os
import socket
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.support.peers import require
from tests.system.waiting import until


@dataclass
class Terminal:
    process: subprocess.Popen
    path: Path

    @property
    def output(self):
        return self.path.read_text(errors="replace")


def has_broker():
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", 1883)) == 0


class Terminals:
    """A machine with a broker, a multicast route and an activated virtual environment."""

    def __init__(self, directory):
        self.directory = directory
        self.opened = []
        subprocess.run(["ip", "link", "set", "lo", "multicast", "on"], check=True)
        subprocess.run(["ip", "route", "add", "224.0.0.0/4", "dev", "lo"], check=True)
        self._broker = self._open(f"exec {require('mosquitto')} -v")
        until(has_broker, self.screens)

    def start(self, command):
        """Start a program that keeps running. Wait until a subscriber has subscribed."""
        subscriptions = self._broker.output.count("SUBACK")
        terminal = self._open(f"exec {command}")
        if command.startswith("mosquitto_sub"):
            until(lambda: self._broker.output.count("SUBACK") > subscriptions, self.screens)
        return terminal

    def run(self, command):
        """Run a shell command to its end."""
        terminal = self._open(command)
        until(lambda: terminal.process.poll() is not None, self.screens, within_s=60)
        return terminal

    def screens(self):
        """Return the end of each command's last output."""
        latest = {terminal.process.args[-1]: terminal for terminal in self.opened}
        return "".join(f"\n$ {command}\n{terminal.output[-900:]}" for command, terminal in latest.items())

    def assert_no_traceback(self):
        for terminal in self.opened:
            assert "Traceback" not in terminal.output, terminal.output

    def _open(self, command):
        path = self.directory / f"terminal-{len(self.opened)}"
        activated = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
        with path.open("wb") as output:
            process = subprocess.Popen(
                ["sh", "-c", command],
                cwd=self.directory,
                env=activated,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
            )
        self.opened.append(Terminal(process, path))
        return self.opened[-1]
