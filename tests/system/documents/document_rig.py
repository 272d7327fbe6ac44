"""A site that routes documents, and helpers that search its output for patient data."""

from __future__ import annotations

import re
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any

from click.testing import CliRunner

from gateway.cli.main import cli
from tests.kit.simulate.simulator import gateway as say
from tests.support.planted_patients import NUMBER
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import ROOT

PATIENT = "DOE^JANE"


def message(kind: str, number: int, size: int = 0) -> bytes:
    """Return an HL7 message that identifies the patient."""
    head = f"MSH|^~\\&|HIS|WARD|LAB|CLINIC|20260101||{kind}|C{number}|P|2.5\rPID|||886420133||{PATIENT}\r"
    return (head + f"NTE|{'x' * size}\r").encode()


def site(folder: Path) -> dict[str, Any]:
    """Create the folders and return a configuration with one source and two destinations."""
    for name in ("in", "lab", "archive"):
        (folder / name).mkdir(parents=True)
    source = {"driver": "folder", "path": str(folder / "in"), "type": "hl7v2", "settled": "100ms"}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": {
            "sources": {"ward": source},
            "destinations": {
                name: {"driver": "folder", "path": str(folder / name)} for name in ("lab", "archive")
            },
            "routes": [
                {"to": "archive"},
                {"to": "lab", "from": "ward", "where": {"MSH-9.1": ["ORM", "OML"]}},
            ],
        },
    }


def drop(folder: Path, name: str, data: bytes) -> None:
    """Write a file atomically."""
    (folder / f".{name}").write_bytes(data)
    (folder / f".{name}").rename(folder / name)


def count_delivered_files(folder: Path) -> Counter[bytes]:
    """Count the complete files by content."""
    return Counter(path.read_bytes() for path in folder.iterdir() if path.name[0] != ".")


def command(gateway: Gateway, *args: str, code: int = 0) -> str:
    """Run `gateway documents …`, check that it prints no patient data, and return its output."""
    done = say("documents", *args, "--state", str(gateway.state))
    output = done.stdout + done.stderr
    assert done.returncode == code, output
    assert "DOE" not in output
    return output


FAMILY, GIVEN, BIRTH, STREET = "Quimbleford", "Ottoline", "19310407", "Larkspur"
PLANTED = re.compile("|".join((FAMILY, GIVEN, NUMBER, BIRTH, STREET)).encode(), re.IGNORECASE)


def command_output(*args: str | Path) -> bytes:
    """Return the output of a command."""
    done = CliRunner().invoke(cli, [*map(str, args)])
    assert done.exit_code == 0, (done.output, done.exception)
    return done.stdout_bytes + (done.stderr_bytes or b"")


def printed_by_process(*args: str | Path) -> bytes:
    """Return the output of a command that must run in its own process."""
    done = subprocess.run(
        [sys.executable, "-m", "gateway.cli.main", *map(str, args)],
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False, cwd=ROOT, timeout=scaled_timeout(60),
    )  # fmt: skip
    assert done.returncode == 0, done.stdout
    return done.stdout
