"""Versions of what a page shows, so that a request is rejected if it has changed since."""

from __future__ import annotations

import hashlib

import msgspec


def state_version(*facts: object) -> str:
    """Return a short text that changes with the facts. They must be encodable as JSON."""
    return hashlib.sha256(msgspec.json.encode(facts)).hexdigest()[:16]


def is_outdated(if_match: str, version: str) -> bool:
    """Return whether an If-Match header names only other versions. An absent header matches any."""
    tags = {tag.strip().strip('"') for tag in if_match.split(",")}
    return bool(if_match.strip()) and not tags & {"*", version}
