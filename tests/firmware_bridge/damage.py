"""Fuzz the C agent with corrupted messages."""

import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.firmware_bridge.desk_program import desk_program


def damaged_messages(count: int, *, seed: int, within_s: float | None = None) -> str:
    """Run the fuzzer and return its summary.

    Fail if a response is invalid or a sanitiser reports an error.
    """
    with TemporaryDirectory(prefix="desk") as folder:
        program = desk_program(Path(folder), "damage", without="cbor.c")
        command = [program, str(count), str(seed)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=within_s, check=False)
    assert not done.returncode, done.stderr
    return done.stdout.strip()
