"""The official validator's engine (HAPI FHIR), run as a Java program that validates a list of files."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.drivers.fhir.unpacked import unpack
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.timeouts import scaled_timeout

HERE = Path(__file__).parent


class EngineResult(NamedTuple):
    """The official engine's result for one file."""

    cpu_ms: float
    errors: frozenset[tuple[str, str]]  # id and text of each message


def missing() -> str:
    """Return which tools are missing, or an empty string."""
    return "" if shutil.which("mvn") and shutil.which("javac") else "Maven or a JDK is missing"


def validate_files(folder: Path, files: Iterable[Path], *more: Path) -> list[EngineResult]:
    """Validate `files` with the US Core definitions and those in the folders `more`."""
    subprocess.run(
        ["mvn", "-q", "-B", "-f", HERE, "dependency:copy-dependencies", f"-DoutputDirectory={folder}/lib"],
        check=True,
        timeout=scaled_timeout(240),
    )
    path = f"{folder}/lib/*:{folder}"
    subprocess.run(
        ["javac", "-cp", path, "-d", folder, HERE / "Verdicts.java"], check=True, timeout=scaled_timeout(60)
    )
    unpack(US_CORE, folder / "us")
    done = subprocess.run(
        ["java", "-cp", path, "Verdicts", folder / "us" / "package", *more],
        input="".join(f"{file}\n" for file in files).encode(),
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        check=True,
        timeout=scaled_timeout(600),
    )
    results = []
    for line in done.stdout.splitlines():
        cpu_ms, *messages = json.loads(line)
        errors = frozenset(
            (message[2], message[3]) for message in messages if message[0] in {"ERROR", "FATAL"}
        )
        results.append(EngineResult(cpu_ms, errors))
    return results
