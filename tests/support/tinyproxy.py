"""Runs tinyproxy on loopback."""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from gateway.features.demo.ports import free_port
from tests.support.peers import LOOPBACK, PORT_TRIES, READY_S, require
from tests.support.timeouts import Deadline


class Proxy(NamedTuple):
    """A running proxy."""

    port: int
    log_file: Path

    def log(self) -> str:
        """Return the log, which has the request line of each request."""
        return self.log_file.read_text(errors="replace")


@contextlib.contextmanager
def tinyproxy(folder: Path, *, login: tuple[str, str] | None = None, config: str = "") -> Iterator[Proxy]:
    """Run a proxy that requires `login`, if given. `config` has more lines, such as `ConnectPort 443`."""
    program = require("tinyproxy")
    if login is not None:
        config += f"\nBasicAuth {' '.join(login)}"
    for _ in range(PORT_TRIES):
        port = free_port()
        proxy, file = Proxy(port, folder / f"tinyproxy-{port}.log"), folder / f"tinyproxy-{port}.conf"
        file.write_text(
            f"Port {port}\nListen {LOOPBACK}\nAllow {LOOPBACK}\nTimeout 600\nLogLevel Info\n"
            f'LogFile "{proxy.log_file}"\n{config}\n'
        )
        proxy.log_file.touch()
        with subprocess.Popen([program, "-d", "-c", file], stdin=subprocess.DEVNULL) as process:
            try:
                deadline = Deadline(READY_S)
                while process.poll() is None and not deadline.has_expired():
                    if "Accepting connections" in proxy.log():
                        yield proxy
                        return
                    time.sleep(0.005)  # pause between checks; readiness is never assumed
            finally:
                process.kill()
    raise RuntimeError(f"tinyproxy did not start\n{proxy.log()}")
