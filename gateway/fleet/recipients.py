"""Which gateways a configuration is for. A gateway that it has nothing for waits; it has not failed."""

from __future__ import annotations

import re
from typing import Final

from gateway.fleet.manifest import Manifest
from gateway.fleet.report import Update

KEY_ID_DIGITS: Final = 8  # only detects a replaced gateway: nothing is trusted because of it
EXTEND_ADVICE: Final = "run `gateway fleet extend` where the signing keys are"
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
    """Return whether the reason of an update says that the configuration has nothing for the gateway."""
    return _NOT_INCLUDED.match(reason) is not None


def awaits_configuration(update: Update) -> bool:
    """Return whether a gateway reports that a configuration has nothing for it, or for its key."""
    return update.phase in {"waiting", "refused"} and means_not_included(update.reason)
