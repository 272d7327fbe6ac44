"""For `gateway check` as root: finds the files that root can read, but the gateway's user cannot."""

from __future__ import annotations

import os
from pathlib import Path

from gateway.config.referenced_files import read_failures
from gateway.config.site import Site
from gateway.disk.gateway_user import GatewayUser


def denied_to_service(site: Site, state: Path) -> list[str]:
    """As root, return a line for each file that the owner of `state` cannot read."""
    if os.geteuid() != 0 or not state.is_dir():
        return []
    user = GatewayUser.from_state_dir(state)
    if not user.needs_switch:
        return []
    # systemd reads a credential as root, unless it was set in the console
    files = [
        file
        for file in site.needed_files()
        if not file.credential or file.path.is_relative_to(state.absolute())
    ]
    with user.acting():
        failures = read_failures(files)
    return [
        f"{file.place or file.path}: found {file.path}, which the gateway's user cannot read, "
        f"expected a file that its next start can read ({reason})"
        for file, reason in failures
    ]
