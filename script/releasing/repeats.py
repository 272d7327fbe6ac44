"""Narrows the commands of a failed campaign to its failed tests or seeds, and keeps them for the next run."""

from __future__ import annotations

import json
import re
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from script.releasing.results import write_atomically

_FOLDER: Final = Path("dist/repeats")
_LONG_TESTS: Final = "script/test long tests --"
_SUMMARY: Final = re.compile(r"(?m)^\d+ (?:failed|passed|errors?)\b.* in [\d.]+s")
_FAILED_TEST: Final = re.compile(r"(?m)^(?:FAILED|ERROR) (tests/[\w/.:]+)")  # without its parameters
_FAILED_SEEDS: Final = re.compile(r"(?m)^simulate: failed seeds:((?: \d+)+)$")
_SEED_RANGE: Final = re.compile(r"--start \d+ --jobs \d+ --seeds \d+")


@dataclass(frozen=True)
class Repeat:
    """What remains to be run of a campaign that has failed."""

    commit: str  # of the complete run
    minutes: float  # of all runs so far
    commands: list[str]


def narrow(command: str, output: str) -> list[str]:
    """Return the commands that repeat what has failed: `command` itself, unless it ran to its end."""
    if _SEED_RANGE.search(command) and (seeds := _FAILED_SEEDS.search(output)):
        return [_SEED_RANGE.sub(f"--start {seed} --jobs 1 --seeds 1", command) for seed in seeds[1].split()]
    is_cut_short = not _SUMMARY.search(output) or re.search(r"Interrupt|INTERNALERROR|crashed", output)
    if command.startswith(_LONG_TESTS) and not is_cut_short and (tests := _FAILED_TEST.findall(output)):
        return [" ".join([_LONG_TESTS, *dict.fromkeys(tests)])]
    return [command]


def load_repeat(name: str) -> Repeat | None:
    """Return what the last run of a campaign in this checkout has left to repeat."""
    path = _FOLDER / name
    return Repeat(**json.loads(path.read_text())) if path.exists() else None


def save_repeat(name: str, repeat: Repeat | None) -> None:
    """Replace or delete what a campaign has to repeat."""
    if repeat is None:
        (_FOLDER / name).unlink(missing_ok=True)
    else:
        write_atomically(_FOLDER / name, json.dumps(asdict(repeat)))
