"""The files in the state directory that hold secrets, as the gateway's parts declare them.

A driver declares its own in `DriverPlugin.secret_files`. Secret files that the configuration names are
declared by `FileRef(secret=True)`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from typing import Final

import msgspec

from gateway.disk.state_directory import (
    CONFIGURATION,
    CONSOLE_FILES,
    FIRST_CODE,
    FLEET_AGENT,
    FLEET_SERVER,
    FLEET_UPDATES,
    JOBS,
    RESTORE_REQUEST,
    SESSIONS,
    TOKENS,
)


class SecretFile(msgspec.Struct, frozen=True):
    """A file, or a directory with everything in it, that holds secrets.

    `pattern`: its path below the state directory; `*` matches any text within one name.
    `reason`: what it holds, for the list of what a backup leaves out.
    `is_needed`: whether a replacement gateway lacks something without it. False for history, copies and
    files that the gateway regenerates with no visible effect.
    """

    pattern: str
    reason: str
    is_needed: bool = True

    def covers(self, name: str) -> bool:
        """Return whether `name`, a path below the state directory, is this file or is inside it.

        The unfinished copy of a file, which has a further suffix, is covered too.
        """
        patterns, parts = self.pattern.split("/"), name.split("/")
        if len(parts) < len(patterns) or not all(map(fnmatchcase, parts, patterns[:-1])):
            return False
        last = parts[len(patterns) - 1]
        return fnmatchcase(last, patterns[-1]) or fnmatchcase(last, f"{patterns[-1]}.*")


STATE_SECRETS: Final = (
    SecretFile("users.json", "passwords of users"),
    SecretFile(TOKENS, "tokens of programs"),
    SecretFile("credentials", "was set over the console"),
    SecretFile(SESSIONS, "sessions of the console", is_needed=False),
    SecretFile(FIRST_CODE, "the code for the first login", is_needed=False),
    SecretFile(CONSOLE_FILES, "the keys of the console's certificate"),
    SecretFile(CONFIGURATION, "earlier configurations and drafts", is_needed=False),
    SecretFile("shared/configuration*", "configurations that a cloud proposes", is_needed=False),
    SecretFile(JOBS, "backups and other results of the console", is_needed=False),
    SecretFile(RESTORE_REQUEST, "the passphrase of a backup", is_needed=False),
    SecretFile(FLEET_AGENT, "the gateway's identity in its fleet"),
    SecretFile(FLEET_UPDATES, "the key for configurations, and earlier configurations"),
    SecretFile(FLEET_SERVER, "the fleet's authority and its records"),
)


def with_drivers(of_drivers: Mapping[str, str]) -> tuple[SecretFile, ...]:
    """Return `STATE_SECRETS` and the files that drivers declare, which are reasons by pattern."""
    return (*STATE_SECRETS, *(SecretFile(pattern, reason) for pattern, reason in of_drivers.items()))


def secret_file(name: str, declared: Iterable[SecretFile] = STATE_SECRETS) -> SecretFile | None:
    """Return the declaration that covers `name`, a path below the state directory, or None."""
    return next((entry for entry in declared if entry.covers(name)), None)
