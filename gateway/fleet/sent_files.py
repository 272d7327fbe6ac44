"""The record of the configuration files from the fleet.

The installer writes it, and the agent checks for drift.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gateway.fleet.report import Installed


class SentFiles(msgspec.Struct, frozen=True, kw_only=True):
    """The files that the fleet deployed.

    Names are relative to `home`, and digests are SHA-256 in hex. Credentials are not included.
    """

    installed: tuple[Installed, ...]  # the configuration and maps that this describes
    home: str
    configuration: str = ""  # identifies the sent configuration; empty if only maps were sent
    version: str = ""  # the configuration version that the gateway reported with these files
    files: dict[str, str] = {}  # digests of the sent files
    local_files: dict[str, str] = {}  # digests of the other YAML files when the configuration was kept
    links: dict[str, str] = {}  # targets of the links to maps


def with_files(installed: Iterable[Installed]) -> tuple[Installed, ...]:
    """Return the installed updates that have files in the configuration folder."""
    return tuple(update for update in installed if update.kind in {"configuration", "maps"})
