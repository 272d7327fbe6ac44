"""Compares the files of two versions without revealing secrets."""

from __future__ import annotations

import difflib
import hashlib
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import PurePosixPath
from typing import Final, TypeAlias

import msgspec

from gateway.config.editing.yaml_files import SUFFIXES
from gateway.config.files import MAIN_FILE
from gateway.config.secrets.hidden_secrets import STARS
from gateway.config.secrets.inline_secrets import find_suspects, replace_secrets
from gateway.fleet.repository.inputs import has_private_key
from gateway.fleet.trust.configurations import CREDENTIALS
from gateway.pipeline.plan.kinds import kinds

FILES_SHOWN: Final = 50
_CHECKSUM_DIGITS: Final = 12


class FileSummary(msgspec.Struct, frozen=True):
    """The information about a file that is safe to show or store."""

    checksum: str
    text: str | None = None  # the text of a YAML file, with secrets masked


Summary: TypeAlias = Mapping[str, FileSummary]  # by path
FindSecretFiles: TypeAlias = Callable[[Mapping[str, bytes]], Collection[str]]


class Summariser:
    """Summarises the files of many gateways. Identical files are parsed only once."""

    def __init__(self, find_secret_files: FindSecretFiles = lambda _: ()) -> None:
        """Create the summariser.

        `find_secret_files` returns the files that a configuration uses as a password or key.
        """
        self._find_secret_files: Final = find_secret_files
        self._kinds: Final = kinds()
        self._texts: Final[dict[bytes, str]] = {}

    def summarise(self, files: Mapping[str, bytes]) -> Summary:
        """Return each file's checksum, and the masked text of each YAML file that is not itself a secret."""
        readable = {
            path
            for path, data in files.items()
            if PurePosixPath(path).suffix in SUFFIXES
            and not path.startswith(f"{CREDENTIALS}/")
            and not has_private_key(data)
        }
        if readable - {MAIN_FILE}:
            readable.difference_update(self._find_secret_files(files))
        return {
            path: FileSummary(
                hashlib.sha256(data).hexdigest()[:_CHECKSUM_DIGITS],
                self._masked_text(data) if path in readable else None,
            )
            for path, data in files.items()
        }

    def _masked_text(self, data: bytes) -> str | None:
        if b"\0" in data:  # UTF-16, in which secrets would not be detected
            return None
        if data not in self._texts:
            text = data.decode("utf-8-sig", errors="replace")
            self._texts[data] = replace_secrets(text, find_suspects(text, self._kinds), lambda _: STARS)
        return self._texts[data]


def changed_paths(old: Summary, new: Summary) -> list[str]:
    """Return the files that were added, changed or removed."""
    return [
        path
        for path in sorted(old.keys() | new.keys())
        if path not in old or path not in new or old[path].checksum != new[path].checksum
    ]


def describe_difference(old: Summary, new: Summary) -> Iterator[str]:
    """Yield a line for each file that differs, followed by its changed lines if they are safe to show."""
    paths = changed_paths(old, new)
    for path in paths[:FILES_SHOWN]:
        if path not in new:
            yield f"removed: {path}"
            continue
        before, after = old[path].text if path in old else "", new[path].text
        lines = [] if before is None or after is None else _changed_lines(before, after)
        is_hidden = path in old and after is not None and not lines
        yield (
            f"{'changed' if path in old else 'new'}: {path}" + " (a secret, or only line endings)" * is_hidden
        )
        yield from (f"  {line}" for line in lines)
    if len(paths) > FILES_SHOWN:
        yield f"and {len(paths) - FILES_SHOWN:,} more files"
    if not paths:
        yield "no difference"


def _changed_lines(before: str, after: str) -> list[str]:
    lines = list(difflib.unified_diff(before.splitlines(), after.splitlines(), lineterm="", n=1))[2:]
    return ["".join(char if char.isprintable() else " " for char in line) for line in lines]
