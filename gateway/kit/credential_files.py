"""Reads the secrets and TLS files of a link or uplink, and rereads them when they are renewed."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, Literal

from gateway.aio.tls import TlsFileError, TlsFiles, digest
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.core.errors import Problem


class CredentialFiles:
    """The content of credential files. Creating it and `reread` block on the disk."""

    def __init__(
        self,
        secrets: Mapping[str, Path],
        tls_files: TlsFiles,
        make_context: Callable[[TlsFiles], ssl.SSLContext] | None,
        *,
        owner: tuple[Literal["link", "uplink"], str],
        path: tuple[str | int, ...] = (),
    ) -> None:
        """Read the files. `secrets` is by configuration key, and `path` prefixes the keys in `problems`."""
        self.secrets: dict[str, str] = {}  # by key, without a final newline; absent if the key is not set
        self.tls: ssl.SSLContext | None = None
        self.digest = ""  # changes with the content of the files
        self._secret_files: Final = secrets
        self._tls_files: Final = tls_files
        self._make_context: Final = make_context
        self._owner: Final = owner
        self._path: Final = path
        self.problems: Final = self._read()

    def reread(self) -> None:
        """Read the files again, so that renewed credentials apply. Keep the old ones if that fails."""
        kind, name = self._owner
        for problem in self._read():
            logging.getLogger(f"gateway.{kind}").warning(
                "cannot reread credentials, using the previous ones",
                extra={kind: name, "found": problem.found, "expected": problem.expected},
            )

    def check_secrets(self, secrets: dict[str, str]) -> list[Problem]:  # noqa: ARG002 - for subclasses
        """Return the problems that make newly read secrets unusable."""
        return []

    def _read(self) -> list[Problem]:
        problems: list[Problem] = []
        secrets: dict[str, str] = {}
        for key, path in self._secret_files.items():
            try:
                secrets[key] = read_bounded(path, SECRET_BYTES_MAX).rstrip(b"\r\n").decode("utf-8-sig")
            except OSError as error:
                found = f"{path}, which cannot be read: {error.strerror}"
                problems.append(Problem((*self._path, key), found, "a readable file"))
            except UnicodeDecodeError:
                problems.append(Problem((*self._path, key), f"{path} with binary data", "UTF-8 text"))
        problems += self.check_secrets(secrets)
        try:
            contents = [(key, text.encode()) for key, text in secrets.items()]
            current = digest([*contents, *self._tls_files.contents()])
            if not problems and current != self.digest:
                self.tls = None if self._make_context is None else self._make_context(self._tls_files)
                self.secrets, self.digest = secrets, current
        except TlsFileError as error:
            problems.append(Problem((*self._path, error.key), error.found, error.expected))
        return problems
