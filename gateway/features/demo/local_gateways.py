"""The gateways of a demo, which run on this machine in a temporary directory."""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final

from gateway.aio.host.children import python_command
from gateway.core.errors import GatewayError
from gateway.features.demo.child import Child
from gateway.terminal.text import echo
from gateway.terminal.watch import interrupted_by_sigterm


class LocalGateways:
    """The running `gateway` commands, by name."""

    def __init__(self, folder: Path) -> None:
        self.folder: Final = folder
        self.children: Final[dict[str, Child]] = {}
        self.started_s: Final = time.monotonic()

    def launch(self, name: str, *arguments: str | Path) -> Child:
        """Start `gateway` with these arguments."""
        command = python_command("-m", "gateway.cli.main", *map(str, arguments))
        self.children[name] = Child(name, command, log=self.folder / f"{name}.log")
        return self.children[name]

    def report(self, text: str) -> None:
        """Print an event with its time."""
        echo(f" {time.monotonic() - self.started_s:4.0f} s  {text}")

    def require_running(self) -> None:
        """Raise `ChildFailedError` if a command has exited."""
        for child in self.children.values():
            child.require_running()

    def request_stop(self) -> None:
        """Ask all commands to exit, without waiting."""
        for child in self.children.values():
            child.request_stop()

    def close(self) -> None:
        """Stop all commands."""
        self.request_stop()
        for child in self.children.values():
            child.stop()


def run_demo(name: str, play: Callable[[LocalGateways], None], say: Callable[[str], None] = echo) -> int:
    """Run a scenario until it ends or is interrupted. Return the exit code: 1 if it fails, otherwise 0."""
    folder = Path(tempfile.mkdtemp(prefix=f"gateway-{name}-demo-"))
    try:
        with interrupted_by_sigterm(), closing(LocalGateways(folder)) as gateways:
            play(gateways)
    except KeyboardInterrupt:  # after a second Ctrl-C, the guard processes stop the remaining children
        say("demo interrupted")
    except (GatewayError, OSError) as error:
        say(f"  failed      {error}; logs are kept in {folder}")
        return 1
    shutil.rmtree(folder, ignore_errors=True)
    return 0
