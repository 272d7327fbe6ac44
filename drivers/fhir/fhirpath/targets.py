"""Determines the type of a reference's target without having the target."""

from __future__ import annotations

import re
from typing import Any, Final

from drivers.fhir.resource_types import RESOURCE_TYPES

LITERAL: Final = re.compile(
    r"(?P<base>(?:https?|HTTPS?)://[^\s?#]+/)?(?P<type>[A-Z]\w+)/(?P<id>[A-Za-z0-9.-]{1,64})"
    r"(?:/_history/(?P<version>[A-Za-z0-9.-]{1,64}))?",
    re.ASCII,
)
"""A reference URL that includes the resource type. FHIR R4, "References", "Literal References"."""

# a conditional reference or a malformed id; a fragment would name a contained resource of any type
_RELATIVE: Final = re.compile(r"(?P<type>[A-Za-z]+)(?:\?|/(?!.*#))")


def declared_type(reference: Any) -> str | None:
    """Return the resource type in the URL or else the `type` of a Reference, or None. Also accepts a URL."""
    address = reference.get("reference") if isinstance(reference, dict) else reference
    match = (LITERAL.fullmatch(address) or _RELATIVE.match(address)) if isinstance(address, str) else None
    if match is not None and match["type"] in RESOURCE_TYPES:
        return match["type"]
    named = reference.get("type") if isinstance(reference, dict) else None
    return named.rpartition("/")[2] if isinstance(named, str) else None
