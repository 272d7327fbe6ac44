"""Run c104 as a control centre or station in a subprocess, and record what it receives."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any, Final

from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

PEER: Final = Path(__file__).parents[2] / "drivers" / "iec104" / "c104_peer.py"


class Peer104:
    """Runs `c104_peer.py ROLE PORT` or another `program`, which reads commands and prints JSON lines."""

    def __init__(
        self, role: str, port: int | str, *more: str, program: Path = PEER, python: str = sys.executable
    ) -> None:
        self.reports: Final[list[dict[str, Any]]] = []
        self._process: Final = subprocess.Popen(
            [python, str(program), role, str(port), *more],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, "TZ": "UTC"},
        )
        self._listening: Final = threading.Thread(target=self._listen, daemon=True)
        self._listening.start()
        until(lambda: bool(self.reports), f"{program.stem} is ready")

    def _listen(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            if line.endswith(b"\n"):  # the kill may truncate the last line
                self.reports.append(json.loads(line))

    def send_command(self, command: str) -> None:
        """Send a command."""
        assert self._process.stdin is not None
        self._process.stdin.write(f"{command}\n".encode())
        self._process.stdin.flush()

    def close(self) -> None:
        """Kill the process."""
        self._process.kill()
        self._process.wait()
        self._listening.join(scaled_timeout(5))  # it would raise if its pipe were closed between two lines
        for pipe in (self._process.stdin, self._process.stdout):
            if pipe is not None:
                pipe.close()


class StationOf104(Peer104):
    """A station with a point of every type at 1000 + type ID, and commands at 2000 + type ID."""

    def __init__(self, port: int) -> None:
        super().__init__("server", port)

    def commands(self, address: int) -> list[dict[str, Any]]:
        """Return the commands received at an address, in order."""
        return [
            event for event in list(self.reports) if event.get("address") == address and "command" in event
        ]


class ControlCentre(Peer104):
    """A client of a station."""

    def __init__(self, port: int) -> None:
        super().__init__("client", port)

    def order(self, command: str) -> bool:
        """Send a command and return whether it succeeded."""
        start = len(self.reports)
        self.send_command(command)
        results: list[dict[str, Any]] = []

        def is_done() -> bool:
            results[:] = [event for event in self.reports[start:] if event.get("order") == command]
            return bool(results)

        until(is_done, f"c104 has done {command}")
        return bool(results[0]["done"])

    def values(self, address: int, *, cause: int | None = None) -> list[dict[str, Any]]:
        """Return the values received for an object, in order."""
        return [
            event
            for event in list(self.reports)
            if event.get("address") == address and "value" in event and cause in (None, event["cause"])
        ]
