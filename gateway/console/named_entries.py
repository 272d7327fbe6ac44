"""Finds the entries that a service's finding names. An alarm keeps only the text of the finding."""

from __future__ import annotations

import re
from typing import Final

_PATTERNS: Final = {  # by the name of the service; without the group `kind`, the entry is a tag
    "open listeners": re.compile(r"(?P<name>\S+) is a (?P<kind>server|source) on "),
    "ratios": re.compile(r"\bfound [^/]*?(?P<name>[^\s/]+/[^\s,:;]+)[\s,:;]"),
}


def named_entries(service: str, text: str) -> list[tuple[str, str]]:
    """Return the kind and the name of each entry in which the user can remedy the finding."""
    matches = _PATTERNS[service].finditer(text) if service in _PATTERNS else ()
    return [(match.groupdict().get("kind", "tag"), match["name"]) for match in matches]
