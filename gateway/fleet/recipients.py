"""Determine which gateways a configuration includes.

A gateway that is not included waits; it has not failed.
"""

from __future__ import annotations

import re
from typing import Final

from gateway.fleet.manifest import Manifest
from gateway.fleet.report import Update

KEY_ID_DIGITS: Final = 8  # only used to detect a replaced gateway, never for trust
EXTEND_ADVICE: Final = "run `gateway fleet extend` on the machine that has the signing keys"
# Released agents and installers report these texts with the phase `refused`.
_NOT_INCLUDED: Final = re.compile(
    r"configuration \S+ \S+ has nothing for the gateway |the configuration is not encrypted for \S+ with "
)


def key_id(encryption_key: str) -> str:
    """Return the start of a public key, as `Manifest.recipients` stores it."""
    return "".join(encryption_key.lower().split())[:KEY_ID_DIGITS]


def why_not_included(manifest: Manifest, gateway: str, encryption_key: str) -> str:
    """Return why a gateway cannot use a configuration, or an empty string. The key may be unknown (empty)."""
    if manifest.kind != "configuration":
        return ""
    if manifest.configuration is None and gateway not in manifest.configurations:
        return f"configuration {manifest.name} {manifest.version} has nothing for the gateway {gateway}"
    recipient = manifest.recipients.get(gateway)
    if recipient and encryption_key and recipient != key_id(encryption_key):
        return f"the configuration is not encrypted for {gateway} with its present key"
    return ""


def means_not_included(reason: str) -> bool:
    """Return whether an update's reason says that the configuration does not include the gateway."""
    return _NOT_INCLUDED.match(reason) is not None


def awaits_configuration(update: Update) -> bool:
    """Return whether a gateway reports that a configuration does not include it or its key."""
    return update.phase in {"waiting", "refused"} and means_not_included(update.reason)
