"""Formats the report of a release, which is also the text of its tag."""

from __future__ import annotations

from script.releases import PREVIOUS_RELEASE
from script.releasing.candidate import Candidate
from script.releasing.checkout import CAMPAIGNS, is_committed, read_commit_time
from script.releasing.steps import BUILDS, RELEASED_CHECK


def format_report(candidate: Candidate) -> str:
    """Return each step's result and the checksums as plain text."""
    lines = [f"Version {candidate.version} at {candidate.commit[:12]}, after {PREVIOUS_RELEASE}"]
    tables = {"CI": candidate.requested_ci_steps(), "GATE": candidate.gate, "CAMPAIGNS": candidate.campaigns}
    for title, names in tables.items():
        if names:
            lines += ["", _row(title, "RESULT", "COMMIT", "MINUTES")]
            lines += [_step_row(candidate, name) for name in names]
    lines += ["", "Not checked: that this commit has passed .ci/run."]
    if "released" not in candidate.gate:
        lines.append(f"Not run: {RELEASED_CHECK} does not exist, so the released interfaces are unchecked.")
    if not is_committed(CAMPAIGNS):
        lines.append(f"Not committed: {CAMPAIGNS}. A release needs the results in its commit.")
    if checksums := "".join(map(candidate.checksums, filter(candidate.has_passed, BUILDS))):
        lines += ["", f"Built with SOURCE_DATE_EPOCH={read_commit_time()}:", checksums.rstrip()]
    state = "complete" if candidate.is_complete() else "incomplete"
    return "\n".join(
        [*lines, "", f"release: dist/{candidate.output.name} is {state}; nothing was published\n"]
    )


def _row(name: str, verdict: str, commit: str, minutes: str, note: str = "") -> str:
    return f"{name:<19} {verdict:<11} {commit[:12]:<12} {minutes:>8}  {note}".rstrip()


def _step_row(candidate: Candidate, name: str) -> str:
    if (result := candidate.result(name)) is None:
        return _row(name, "not passed", "", str(candidate.steps[name].minutes or "< 1"), "estimated")
    if not result.verdict.is_success:
        note = result.verdict.upper()
    elif not candidate.is_current(result):
        note = f"outdated: not between {PREVIOUS_RELEASE} and this commit"
    elif result.failed_commit:
        note = f"it failed at {result.failed_commit[:12]}, and only its failures were repeated"
    else:
        note = (
            "FLAKY: it failed before at this commit" if candidate.step_file(name, "failed").exists() else ""
        )
    verdict = result.verdict if candidate.has_passed(name) else "not passed"
    return _row(name, verdict, result.commit, f"{result.minutes:.1f}", note)
