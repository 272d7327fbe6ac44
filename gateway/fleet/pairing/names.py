"""Name templates such as `pump-{machine-id}`, which give distinct names to gateways cloned from one image."""

from __future__ import annotations

import hmac
import re
import socket
from pathlib import Path
from typing import Final

from gateway.fleet.errors import FleetError
from gateway.fleet.joining import read_name

HOSTNAME: Final = "{hostname}"
MACHINE_ID: Final = "{machine-id}"
MACHINE_ID_FILE: Final = Path("/etc/machine-id")
_DIGITS: Final = 12


def check_template(template: str) -> str:
    """Return the template without surrounding spaces.

    Raises `FleetError` if it cannot produce a valid name.
    """
    try:
        read_name("name", template.replace(HOSTNAME, "h").replace(MACHINE_ID, "0" * _DIGITS))
    except FleetError:
        raise FleetError(
            f"found the name {template[:80]!r}, expected up to 64 letters, digits and - _ . + ~, starting "
            f"with a letter or digit; it may contain {HOSTNAME} and {MACHINE_ID}"
        ) from None
    return template.strip()


def expand_name(template: str) -> str:
    """Expand a name template for this machine. Raises `FleetError`."""
    name = check_template(template).replace(HOSTNAME, socket.gethostname())
    if MACHINE_ID in name:
        digits = hashed_machine_id()
        if not digits:
            raise FleetError(
                f"found no machine id in {MACHINE_ID_FILE}, expected one for the name {template}: "
                "run `sudo systemd-machine-id-setup`"
            )
        name = name.replace(MACHINE_ID, digits)
    return read_name("name", name)


def hashed_machine_id() -> str:
    """Return a keyed hash of the machine id, or an empty string if there is none.

    machine-id(5) forbids exposing the id itself.
    """
    try:
        machine_id = MACHINE_ID_FILE.read_bytes().strip()
    except OSError:
        return ""
    if not re.fullmatch(rb"[0-9a-f]{32}", machine_id):  # empty or `uninitialized` in an image
        return ""
    return hmac.digest(machine_id, b"edge-gateway fleet name", "sha256").hex()[:_DIGITS]
