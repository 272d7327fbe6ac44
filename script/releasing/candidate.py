"""Decides which saved results count for the current commit."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

from script.releases import PREVIOUS_RELEASE
from script.releasing import checkout
from script.releasing.results import Result, Verdict, load_campaigns, load_marker, save_campaign, save_marker
from script.releasing.steps import campaign_steps, ci_steps, gate_steps


class Candidate:
    """The commit to release, its steps and their results."""

    def __init__(self, version: str) -> None:
        self.version: Final = version
        self.commit: Final = checkout.read_commit()
        self.output: Final = Path("dist", f"{version}-{self.commit[:12]}").absolute()
        self.gate: Final = gate_steps()
        self.campaigns: Final = campaign_steps(PREVIOUS_RELEASE)
        self.steps: Final = ci_steps() | self.gate | self.campaigns
        self._commits: Final = checkout.read_commits_since(PREVIOUS_RELEASE)
        load_campaigns(self.campaigns)  # reports a mistake in the file before a step has run

    def step_file(self, name: str, suffix: str) -> Path:
        """Return the path of a step's log or marker."""
        return self.output / "steps" / f"{name}.{suffix}"

    def checksums(self, name: str) -> str:
        """Return the checksums of the files that a step builds or tests, in the format of sha256sum."""
        build, lines = self.steps[name].build, ""
        for path in sorted(filter(Path.is_file, self.output.glob(f"{build}/*"))) if build else ():
            with path.open("rb") as file:
                lines += f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {build}/{path.name}\n"
        return lines

    def result(self, name: str) -> Result | None:
        """Return a campaign's latest result at any commit, or another step's at this commit."""
        if name in self.campaigns:
            return load_campaigns(self.campaigns).get(name)
        return load_marker(self.step_file(name, "result"), self.checksums(name))

    def save(self, name: str, verdict: Verdict, minutes: float, failed_commit: str = "") -> None:
        """Replace a step's result."""
        result = Result(name, self.commit, verdict, minutes, failed_commit)
        if name in self.campaigns:
            save_campaign(result)
        else:
            save_marker(self.step_file(name, "result"), result, self.checksums(name))

    def is_current(self, result: Result) -> bool:
        """Return whether a result is from this commit, or from an ancestor after the previous release."""
        return all(map(self.descends_from, filter(None, (result.commit, result.failed_commit))))

    def descends_from(self, commit: str) -> bool:
        """Return whether a commit is this one, or an ancestor after the previous release."""
        return any(ancestor.startswith(commit) for ancestor in self._commits)

    def has_passed(self, name: str, *, is_exact: bool = False) -> bool:
        """Return whether a step's result is a current pass. With `is_exact`, no ancestor's counts."""
        result = self.result(name)
        if result is None or not result.verdict.is_success:
            return False
        return self.commit.startswith(result.commit) if is_exact else self.is_current(result)

    def requested_ci_steps(self) -> list[str]:
        """Return the parts of CI that were run by name at this commit."""
        return [name for name in ci_steps() if self.result(name)]

    def missing_steps(self) -> list[str]:
        """Return the steps that still have to pass."""
        names = [*self.requested_ci_steps(), *self.gate, *self.campaigns]
        return [name for name in names if not self.has_passed(name)]

    def is_complete(self) -> bool:
        """Return whether all steps have passed, and the commit contains the results of the campaigns."""
        return not self.missing_steps() and checkout.is_committed(checkout.CAMPAIGNS)
