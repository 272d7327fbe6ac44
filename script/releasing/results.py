"""Stores results: a line in `CAMPAIGNS` for each campaign, and a marker file for each other step."""

from __future__ import annotations

import re
import shutil
from collections.abc import Collection
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

from script.releasing.checkout import CAMPAIGNS, ReleaseError


class Verdict(StrEnum):
    """The outcome of a run."""

    PASSED = "passed"
    REPAIRED = "repaired"  # it failed, and the failed tests or seeds passed when they were repeated
    FAILED = "failed"
    UNFINISHED = "unfinished"  # saved at the start, so that an interruption cannot hide a failure

    @property
    def is_success(self) -> bool:
        """Whether the result counts for a release."""
        return self in {Verdict.PASSED, Verdict.REPAIRED}


_COMMIT: Final = "([0-9a-f]{7,40})"
_LINE: Final = re.compile(rf"(\S+)\s+{_COMMIT}\s+({'|'.join(Verdict)})\s+(\d+(?:\.\d+)?)(?:\s+{_COMMIT})?")


@dataclass(frozen=True)
class Result:
    """The latest run of a step."""

    step: str
    commit: str  # possibly abbreviated
    verdict: Verdict
    minutes: float
    failed_commit: str = ""  # of the complete run, if only its failures were repeated at `commit`

    def format(self) -> str:
        """Return the line that stores this result."""
        line = f"{self.step:<19} {self.commit[:12]}  {self.verdict:<10} {self.minutes:>8.1f}"
        return f"{line}  {self.failed_commit[:12]}".rstrip()


def parse_result(line: str, position: str) -> Result:
    """Parse a line without its comment. `position` names it in an error."""
    if not (match := _LINE.fullmatch(line)):
        raise ReleaseError(
            f"{position}: found {line!r}, expected a name, a commit, {' or '.join(Verdict)}, and minutes"
        )
    if (match[3] == Verdict.REPAIRED) != bool(match[5]):
        raise ReleaseError(
            f"{position}: found {line!r}, expected a second commit after repaired, and only then"
        )
    return Result(match[1], match[2], Verdict(match[3]), float(match[4]), match[5] or "")


def load_campaigns(names: Collection[str]) -> dict[str, Result]:
    """Return the results in `CAMPAIGNS`, which may have one line for each of `names`."""
    results: dict[str, Result] = {}
    for number, line in enumerate(_read_campaign_lines(), start=1):
        if not (text := line.partition("#")[0].strip()):
            continue
        position = f"{CAMPAIGNS}, line {number}"
        result = parse_result(text, position)
        if result.step not in names:
            raise ReleaseError(f"{position}: found {result.step}, expected one of: {' '.join(names)}")
        if result.step in results:
            raise ReleaseError(f"{position}: {result.step} is listed twice: keep only its latest run")
        results[result.step] = result
    return results


def save_campaign(result: Result) -> None:
    """Replace or add a campaign's line, and keep all other lines as they are."""
    lines = [
        result.format() if line.split()[:1] == [result.step] else line for line in _read_campaign_lines()
    ]
    if result.format() not in lines:
        lines.append(result.format())
    write_atomically(CAMPAIGNS, "".join(f"{line}\n" for line in lines))


def load_marker(path: Path, checksums: str) -> Result | None:
    """Return the result in a marker, or None if there is none or the built files have changed since."""
    if not path.exists():
        return None
    line, _, saved_checksums = path.read_text().partition("\n")
    result = parse_result(line, str(path))
    return None if result.verdict is Verdict.PASSED and saved_checksums != checksums else result


def save_marker(path: Path, result: Result, checksums: str) -> None:
    """Save a result with the checksums of the files that its step built or tested."""
    write_atomically(path, f"{result.format()}\n{checksums}")


def write_atomically(path: Path, text: str) -> None:
    """Write a file so that an interruption leaves either the old or the new text."""
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = Path("dist/partial")  # Git ignores it, and the release lock protects it
    temporary.write_text(text)
    shutil.move(temporary, path)


def _read_campaign_lines() -> list[str]:
    return CAMPAIGNS.read_text().splitlines() if CAMPAIGNS.exists() else []
