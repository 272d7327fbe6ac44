"""Build the agent for Linux with the address and undefined behaviour sanitisers, and run it as a board."""

import atexit
import shutil
import subprocess
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from tempfile import mkdtemp

from gateway.features.demo.ports import free_port
from tests.support.peers import LOOPBACK, require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

AGENT = ROOT / "firmware_bridge" / "agent"
SOURCES = [
    AGENT / name
    for name in (
        "agent.c",
        "answers.c",
        "buffers.c",
        "controls.c",
        "reports.c",
        "cbor.c",
        "key.c",
        "hmac.c",
        "serial.c",
        "interrupts.c",
        "images.c",
    )
]
POSIX = AGENT / "ports" / "posix"
STRICT = ["-std=c11", "-Wall", "-Wextra", "-Werror", "-pedantic"]
SANITISERS = ["-g", "-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"]
KEY = "5f" * 32


@cache
def build_folder() -> Path:
    folder = Path(mkdtemp(prefix="board"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder


@cache
def object_file(source: Path) -> Path:
    """Compile a file that several programs share, such as one of `SOURCES`."""
    target = build_folder() / f"{source.stem}.o"
    subprocess.run(
        [require("gcc"), *STRICT, *SANITISERS, f"-I{AGENT}", "-c", "-o", target, source], check=True
    )
    return target


@cache
def built() -> Path:
    program = build_folder() / "board"
    sources = [*map(object_file, SOURCES), POSIX / "port.c", POSIX / "board.c"]
    subprocess.run([require("gcc"), *STRICT, *SANITISERS, "-o", program, *sources, "-lpthread"], check=True)
    return program


def built_with_group(folder: Path, group: int) -> Path:
    """Build the boiler example with another SMP group, which the gateway cannot find by its name."""
    program, answers = folder / "board", folder / "answers.c"
    answers.write_text((AGENT / answers.name).read_text().replace('"name", "edge-gateway"', '"name", ""'))
    sources = [answers if source.name == answers.name else source for source in SOURCES]
    options = [*STRICT, f"-I{AGENT}", f"-DEDGE_GROUP={group}", "-o", program]
    subprocess.run(
        [require("gcc"), *options, *sources, POSIX / "port.c", POSIX / "board.c", "-lpthread"], check=True
    )
    return program


def boiler_board(folder, key=KEY):
    """Run the agent's boiler example with `running_board`."""
    return running_board(built(), folder, *([key] if key else []))


@contextmanager
def running_board(program, folder, *arguments):
    """Start the board's program, and yield its port."""
    port = free_port()
    log = folder / "board.log"
    with log.open("wb") as out:
        board = subprocess.Popen([program, str(port), *arguments], stdout=out, stderr=out)
    try:
        until(lambda: "ready" in log.read_text(), "the board listens")
        yield port
        assert board.poll() is None, log.read_text()
    finally:
        board.kill()
        board.wait(scaled_timeout(10))


__all__ = ["KEY", "LOOPBACK", "boiler_board", "built", "built_with_group", "running_board"]
