"""Checks the version of a release, and the versions of Python that it supports."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, Final

from script.releasing.checkout import ReleaseError, read_output

UPGRADING: Final = "docs/operate/upgrading.md"


def parse_version(version: str, source: str) -> tuple[int, ...]:
    if not re.fullmatch(r"\d+\.\d+\.\d+", version):
        raise ReleaseError(f"{source}: found the version {version}, expected MAJOR.MINOR.PATCH")
    return tuple(map(int, version.split(".")))


def check_version(version: str, *, is_rehearsal: bool) -> None:
    """Check that the changelog, the upgrade page and the tags agree with the version."""
    final, is_development, _ = version.partition(".dev")
    if is_development and not is_rehearsal:
        raise ReleaseError(f"pyproject.toml: {version} is a development version: set {final}, or --rehearse")
    number = parse_version(final, "pyproject.toml")
    sections = re.split(r"(?m)^## (\S+).*", Path("CHANGELOG.md").read_text())
    headings, expected = sections[1::2], "Unreleased" if is_development else version
    if headings[:1] != [expected]:
        raise ReleaseError(f"CHANGELOG.md: the first section must be '## {expected}'")
    if not re.search(r"(?m)^- ", sections[2]):
        raise ReleaseError(f"CHANGELOG.md: the section {expected} lists no changes")
    for earlier in headings[1:]:
        if parse_version(earlier, "CHANGELOG.md") >= number:
            raise ReleaseError(f"CHANGELOG.md: {version} is not higher than the earlier release {earlier}")
    if final not in Path(UPGRADING).read_text():
        raise ReleaseError(f"{UPGRADING} does not mention {final}")
    tag = ("git", "tag", "--list", f"v{final}")
    if read_output(*tag) != read_output(*tag, "--points-at", "HEAD"):
        raise ReleaseError(f"the tag v{final} names another commit: raise the version")


def read_newest_python(project: dict[str, Any]) -> str:
    """Return the newest supported version of Python."""
    minors = sorted(map(int, re.findall(r"Python :: 3\.(\d+)", " ".join(project["classifiers"]))))
    if not minors or project["requires-python"] != f">=3.{minors[0]}":
        raise ReleaseError("pyproject.toml: requires-python must be the oldest version in the classifiers")
    return f"3.{minors[-1]}"
