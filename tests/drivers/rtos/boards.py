"""Starts boards with Zephyr 4.4: as Linux programs, and as an image on an emulated microbit."""

import re
import socket
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from gateway.features.demo.ports import free_port
from tests.drivers.rtos.flash_memory import read_hex, write_and_start
from tests.support.peers import LOOPBACK, require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

RELEASE = "zephyr_4.4.0_smp_server_0eae053d"
MICROBIT = f"{RELEASE}_qemu_cortex_m0_serial"
_PORT = re.compile(r"pseudotty: (\S+)")


@contextmanager
def _run_process(command, folder):
    """Run `command`, and yield the path of the file that receives its output."""
    log = folder / "board.log"
    with log.open("wb") as out:
        board = subprocess.Popen(
            command, cwd=folder, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT
        )
    try:
        yield log
    finally:
        board.kill()
        board.wait(scaled_timeout(10))


@contextmanager
def linux_board(kind, folder):
    """Start a board as a Linux program and yield its serial port.

    For the kind `udp`, also wait until it listens. Its flash memory is a file in `folder`.
    """
    program = Path(require("zephyr-native")) / f"{RELEASE}_native_sim_{kind}.exe"
    program.chmod(0o755)
    with _run_process([str(program)], folder) as log:
        port_match = until(
            lambda: _PORT.search(log.read_text(errors="replace")), "the board prints its serial port"
        )
        if kind == "udp":
            until(lambda: "smp_udp: Started" in log.read_text(errors="replace"), "the board listens")
        yield port_match[1]


@contextmanager
def microbit(folder, control=None):
    """Start an emulated board with MCUboot, and yield the address of its serial port.

    `control` is the port for `power_cycle`.
    """
    parts = read_hex((Path(require("zephyr")) / f"{MICROBIT}.merged.hex").read_text())
    port, debugger, control = free_port(), free_port(), control or free_port()
    serial = f"socket,id=serial,host={LOOPBACK},port={port},server=on,wait=off"
    command = [
        require("qemu-system-arm"), "-cpu", "cortex-m0", "-machine", "microbit", "-nographic",
        "-monitor", "none", "-chardev", serial, "-serial", "chardev:serial",
        "-S", "-gdb", f"tcp:{LOOPBACK}:{debugger}", "-qmp", f"tcp:{LOOPBACK}:{control},server=on,wait=off",
    ]  # fmt: skip
    with _run_process(command, folder):
        until(lambda: is_open(debugger), "the board waits for its program")
        write_and_start((LOOPBACK, debugger), (LOOPBACK, control), parts)
        yield f"{LOOPBACK}:{port}"


def is_open(port):
    try:
        socket.create_connection((LOOPBACK, port)).close()
    except OSError:
        return False
    return True


def probe(*args):
    """Run `gateway probe rtos` and return its exit code and output."""
    command = [sys.executable, "-m", "gateway.cli.main", "probe", "rtos", *args]
    done = subprocess.run(
        command,
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
        timeout=scaled_timeout(60),
        stdin=subprocess.DEVNULL,
    )
    return done.returncode, done.stdout + done.stderr
