"""Runs `gateway simulate PROTOCOL` as a process and waits until it reports that it is listening."""

from __future__ import annotations

import contextlib
import io
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from gateway.cli.main import main

ROOT = Path(__file__).parents[3]
COMMAND = (sys.executable, "-m", "gateway.cli.main", "simulate")
READY = re.compile(r"listening on (?:\w+ )?(\S+) for link (\S+), (?:units|stations) ([\w, -]+)\n")


class Running(NamedTuple):
    """A running simulator and the addresses of its links, in order."""

    process: subprocess.Popen[str]
    addresses: list[str]

    @property
    def port(self) -> int:
        """The port of the first link."""
        return int(self.addresses[0].rpartition(":")[2])

    def send(self, line: str) -> str:
        """Send a line to the simulator and return its response."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().rstrip("\n")


@contextmanager
def simulator(
    *arguments: str, links: int = 1, protocol: str = "modbus", folder: Path | None = None
) -> Iterator[Running]:
    """Start a simulator with `links` links in the working directory `folder`, and kill it on exit."""
    pipe, command = subprocess.PIPE, [*COMMAND, protocol, *arguments]
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    with subprocess.Popen(
        command, stdin=pipe, stdout=pipe, text=True, cwd=folder, env=environment
    ) as process:
        try:
            assert process.stdout is not None
            lines = [process.stdout.readline() for _ in range(links)]
            matches = [READY.fullmatch(line) for line in lines]
            assert all(matches), lines
            yield Running(process, [match[1] for match in matches if match])
        finally:
            process.kill()


class CommandOutput(NamedTuple):
    """The exit code and output of a command."""

    returncode: int
    stdout: str
    stderr: str


def gateway(*arguments: str, columns: int = 80) -> CommandOutput:
    """Run `gateway ARGUMENTS` in this process, without a terminal."""
    out, err = io.StringIO(), io.StringIO()
    environment = {"COLUMNS": str(columns), "TERM": "dumb"}
    with (
        mock.patch.object(sys, "argv", ["gateway", *arguments]),
        mock.patch.object(sys, "stdin", io.StringIO()),
        mock.patch.dict(os.environ, environment),
        contextlib.redirect_stdout(out),
        contextlib.redirect_stderr(err),
    ):
        code = 0
        try:
            main()
        except SystemExit as end:
            code = int(end.code or 0)
    return CommandOutput(code, out.getvalue(), err.getvalue())
