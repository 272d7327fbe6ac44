"""The files in the state directory that hold secrets, as the gateway's parts declare them.

A driver declares its own in `DriverPlugin.secret_files`, a feature in `Feature.files`. Secret files that the
configuration names are declared by `FileRef(secret=True)`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Final

import msgspec

from gateway.config.plugins.features import features
from gateway.disk.state_directory import (
    CONFIGURATION,
    CONSOLE_FILES,
    FEATURES,
    FIRST_CODE,
    JOBS,
    RESTORE_REQUEST,
    SESSIONS,
    TOKENS,
)
from gateway.shipped_features import SHIPPED_SECRETS


class SecretFile(msgspec.Struct, frozen=True):
    """A file, or a directory with everything in it, that holds secrets.

    `pattern`: its path below the state directory; `*` matches any text within one name.
    `reason`: what it holds, for the list of what a backup leaves out.
    `is_needed`: whether a replacement gateway lacks something without it. False for history, copies and
    files that the gateway regenerates with no visible effect.
    `exempt`: names that the last part of `pattern` does not cover.
    """

    pattern: str
    reason: str
    is_needed: bool = True
    exempt: frozenset[str] = frozenset()

    def covers(self, name: str) -> bool:
        """Return whether `name`, a path below the state directory, is this file or is inside it.

        The unfinished copy of a file, which has a further suffix, is covered too.
        """
        patterns, parts = self.pattern.split("/"), name.split("/")
        if len(parts) < len(patterns) or not all(map(fnmatchcase, parts, patterns[:-1])):
            return False
        last = parts[len(patterns) - 1]
        if last in self.exempt:
            return False
        return fnmatchcase(last, patterns[-1]) or fnmatchcase(last, f"{patterns[-1]}.*")


_BUILT_IN: Final = (
    SecretFile("users.json", "user passwords"),
    SecretFile(TOKENS, "API tokens"),
    SecretFile("credentials", "credentials set in the console"),
    SecretFile(SESSIONS, "console sessions", is_needed=False),
    SecretFile(FIRST_CODE, "the code for the first login", is_needed=False),
    SecretFile(CONSOLE_FILES, "the keys of the console's certificate"),
    SecretFile(CONFIGURATION, "previous configurations and drafts", is_needed=False),
    SecretFile(JOBS, "backups and other results of console jobs", is_needed=False),
    SecretFile(RESTORE_REQUEST, "the passphrase of a backup", is_needed=False),
)


def declared_secrets(of_drivers: Mapping[str, str]) -> tuple[SecretFile, ...]:
    """Return the secret files of the gateway, its features and its drivers.

    `of_drivers` maps each driver's path patterns to their reasons.
    """
    return (
        *_BUILT_IN,
        *_of_features(),
        *(SecretFile(pattern, reason) for pattern, reason in of_drivers.items()),
    )


def _of_features() -> Iterator[SecretFile]:
    usable = {feature.name: feature.declared.files for feature in features().usable}
    for files in usable.values():
        yield from (SecretFile(*entry) for entry in files.secrets.items())
        yield from (SecretFile(*entry, is_needed=False) for entry in files.secret_copies.items())
    # A missing feature cannot declare which of its files are secret.
    for name in SHIPPED_SECRETS:
        if name not in usable:
            reason = f"may hold secrets of the missing feature {name}"
            yield from (SecretFile(entry, reason) for entry in SHIPPED_SECRETS[name])
    yield SecretFile(f"{FEATURES}/*", "may hold secrets of a missing feature", exempt=frozenset(usable))


def secret_file(name: str, declared: Iterable[SecretFile]) -> SecretFile | None:
    """Return the declaration that covers `name`, a path below the state directory, or None."""
    return next((entry for entry in declared if entry.covers(name)), None)
