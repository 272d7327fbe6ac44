"""Stores the result of each run of a step in its own file, so that copying merges two machines' results."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from script.releasing.checkout import ReleaseError
from script.releasing.inputs import digest

RESULTS: Final = Path("dist/results")
COMMITTED_RESULTS: Final = Path("tests/release_results")  # in `tests`, so that adding one changes no build


@dataclass(frozen=True)
class Result:
    """A complete run of a step, or a run up to its first failure."""

    step: str
    commands: list[str]
    commit: str
    key: str  # the hash of its inputs
    has_passed: bool
    sequence: int  # orders the results, because the clocks of two machines may disagree
    seconds: int
    kept_tests: int  # the number of tests that had already passed with the same inputs
    flaky_tests: list[str]


def write_atomically(path: Path, text: str) -> None:
    """Write a file so that an interruption leaves either the old or the new text."""
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f"{path.name}.partial")
    temporary.write_text(text)
    temporary.replace(path)


def save_result(result: Result) -> None:
    """Add a result to `RESULTS`."""
    fields = asdict(result)
    write_atomically(RESULTS / f"{result.step}-{digest(fields)}.json", json.dumps(fields, indent=2) + "\n")


def load_results() -> list[Result]:
    """Return all results, the oldest first. Of two with the same number, a failure comes last."""
    results = []
    paths = {path.name: path for folder in (COMMITTED_RESULTS, RESULTS) for path in folder.glob("*.json")}
    for _, path in sorted(paths.items()):
        try:
            results.append(Result(**json.loads(path.read_text())))
        except (ValueError, TypeError) as error:
            raise ReleaseError(f"{path} is damaged ({error}): copy it again, or delete it") from None
    return sorted(results, key=lambda result: (result.sequence, not result.has_passed))
