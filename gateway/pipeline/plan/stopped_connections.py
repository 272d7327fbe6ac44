"""Parts of a site that do not start, because a key, certificate, password or lookup table is unusable."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from gateway.config.parsing.bounded_read import digest_of_file
from gateway.config.referenced_files import Connection
from gateway.config.site import Site
from gateway.core.errors import Problem


class StoppedConnection(msgspec.Struct, frozen=True):
    """Why a connection does not start, and the files whose repair may let it."""

    reason: str
    files: tuple[Path, ...]
    digests: tuple[str, ...]  # as `file_digests` returned them before the files were used


def file_digests(files: Iterable[Path]) -> tuple[str, ...]:
    """Return a value that changes with the content and the readability of the files. Blocks."""
    return tuple([digest_of_file(str(path)) for path in files])


class StoppedConnections:
    """Separates the problems that only stop a connection from the errors of a configuration."""

    def __init__(self, site: Site) -> None:
        """Create it before the links and uplinks are compiled, so that no change of a file is missed."""
        self._site = site
        self._keys: dict[Connection, set[str]] = {}
        self._files: dict[Connection, list[Path]] = {}
        self._reasons: dict[Connection, str] = {}
        unreadable = {file.path for file in site.files if file.error}
        for file in site.files:
            if (connection := file.connection) is not None and site.may_stop(connection):
                self._keys.setdefault(connection, set()).add(file.key)
                paths = self._files.setdefault(connection, [])
                paths.append(file.path)
                if file.credential and site.console_secrets_dir is not None:
                    paths.append(site.console_secrets_dir / file.credential)
                if file.error:
                    self._reasons.setdefault(connection, f"cannot read {file.path}: {file.error}")
        self._digests = {
            connection: tuple(["" if path in unreadable else digest_of_file(str(path)) for path in paths])
            for connection, paths in self._files.items()
        }

    def without_stopping(self, problems: Sequence[Problem]) -> list[Problem]:
        """Stop the connections whose files have problems, such as a key of another certificate.

        Return the other problems.
        """
        for problem in problems:
            connection = self._connection_of(problem)
            if connection is not None and problem.path[-1] in self._keys[connection]:
                self._reasons.setdefault(connection, f"found {problem.found}, expected {problem.expected}")
        return [problem for problem in problems if self._connection_of(problem) not in self._reasons]

    def result(self) -> dict[Connection, StoppedConnection]:
        """Return the stopped connections."""
        return {
            connection: StoppedConnection(reason, tuple(self._files[connection]), self._digests[connection])
            for connection, reason in self._reasons.items()
        }

    def _connection_of(self, problem: Problem) -> Connection | None:
        for connection in self._keys:
            if connection.kind not in {"link", "uplink"}:  # compiling uses only their files
                continue
            spec = (self._site.links if connection.kind == "link" else self._site.uplinks)[connection.name]
            if problem.path[: len(spec.path)] == spec.path:
                return connection
        return None
