"""`namespace.py` for `--fork-commands`: a scenario and its commands are forked after most of their imports.

Each scenario still has its own namespaces, and a fork server in them. A gateway starts its DICOM process in a
new interpreter, as always.
"""

from __future__ import annotations

import ctypes
import importlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.drivers.dicom.namespace import SCENARIO_S, require_namespaces
from tests.harness import fork_server, forked_commands
from tests.harness.forked_commands import ForkedCommands, ForkServer
from tests.harness.preloaded import BY_COMMAND
from tests.system.waiting import ROOT, until

_PRELOADED: Final = (
    *BY_COMMAND["run"],
    "drivers.dicom.config",
    "pynetdicom",
    "tests.drivers.dicom.peers",
    "tests.harness.forked_commands",
    "tests.support.certificates",
)
_CLONE_NEWNS, _CLONE_NEWPID, _CLONE_NEWNET = 0x20000, 0x20000000, 0x40000000  # unshare(2)
_PR_SET_PDEATHSIG: Final = 1  # prctl(2)


class ScenarioServer(ForkServer):
    """Runs scenarios."""

    def __init__(self) -> None:
        require_namespaces()
        super().__init__((), _PRELOADED, os.environ | {"OPENBLAS_NUM_THREADS": "1"})  # no threads in numpy

    def run(self, scenario: Callable[[Path], None], folder: Path) -> None:
        """Run `scenario` in new namespaces and fail with its output if it exits with an error."""
        request = {"env": dict(os.environ), "cwd": str(ROOT), "niceness": 0, "is_new_session": False}
        request["command"] = [
            sys.executable,
            "-m",
            __name__,
            scenario.__module__,
            scenario.__name__,
            str(folder),
        ]
        with Path(os.devnull).open() as no_input, tempfile.TemporaryFile() as output:
            pid = self.fork(request, [no_input.fileno(), output.fileno(), output.fileno()])

            def last_output() -> str:
                output.seek(0)
                return output.read()[-10_000:].decode(errors="replace")

            try:
                options = os.WEXITED | os.WNOHANG | os.WNOWAIT
                until(lambda: os.waitid(os.P_PID, pid, options), last_output, within_s=SCENARIO_S)
            finally:
                os.kill(pid, signal.SIGKILL)
                _, status = os.waitpid(pid, 0)
            assert status == 0, last_output()


class _CommandServer(ForkServer):
    """The connection to the server inside the namespaces, which ends with them."""

    def __init__(self, link: socket.socket) -> None:
        self._link, self._is_ready = link, False

    def close(self) -> None:
        self._link.close()


def _enter_namespaces() -> None:
    """Continue as process 1, as after `unshare --net --pid --fork --kill-child --mount-proc`."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(_CLONE_NEWNS | _CLONE_NEWPID | _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot make namespaces")
    if child := os.fork():
        os._exit(os.waitpid(child, 0)[1] != 0)
    if libc.prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL)):
        raise OSError(ctypes.get_errno(), "cannot end with the parent")
    for command in ("mount --make-rprivate /", "mount -t proc proc /proc", "ip link set lo up"):
        subprocess.run(command.split(), check=True)


def _main(module: str, name: str, folder: str) -> None:
    _enter_namespaces()
    link, remote = socket.socketpair(type=socket.SOCK_SEQPACKET)
    if not os.fork():  # before the scenario imports or changes anything
        link.close()
        with remote:
            request = fork_server.serve(remote)
        fork_server.run_command(request["command"])
        return
    remote.close()
    server = _CommandServer(link)
    forked_commands.ForkServer = lambda *_kind: server
    ForkedCommands().pytest_sessionstart()
    getattr(importlib.import_module(module), name)(Path(folder))


if __name__ == "__main__":
    _main(*sys.argv[1:])
