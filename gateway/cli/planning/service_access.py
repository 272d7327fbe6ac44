"""For `gateway check` as root: finds the files that root can read, but the gateway's user cannot."""

from __future__ import annotations

import contextlib
import grp
import os
import subprocess
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.referenced_files import ReadFailure, ReferencedFile, needed_files, read_failures
from gateway.config.site import Site
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.state_directory import is_installed

_SHOW_GROUPS: Final = ("systemctl", "show", "--value", "--property=SupplementaryGroups", "edge-gateway")
_SHOW_TIMEOUT_S: Final = 10.0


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
        for file in needed_files(site)
        if not file.credential or file.path.is_relative_to(state.absolute())
    ]
    failures = _failures(files, user)
    if failures and is_installed(state):
        failures = _failures(files, msgspec.structs.replace(user, groups=(*user.groups, *_groups_of_unit())))
    return [
        f"{file.place or file.path}: found {file.path}, which the gateway's user cannot read, "
        f"expected a file that its next start can read ({reason})"
        for file, reason in failures
    ]


def _failures(files: list[ReferencedFile], user: GatewayUser) -> list[ReadFailure]:
    with user.acting():
        return read_failures(files)


def _groups_of_unit() -> list[int]:
    """Return the groups that the unit adds, such as ssl-cert in a drop-in. There are none without systemd."""
    try:
        shown = subprocess.run(  # noqa: S603 - no user input
            _SHOW_GROUPS, capture_output=True, text=True, timeout=_SHOW_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return []
    groups = []
    for name in shown.stdout.split():
        with contextlib.suppress(KeyError):  # an unknown group grants nothing
            groups.append(int(name) if name.isdigit() else grp.getgrnam(name).gr_gid)
    return groups
