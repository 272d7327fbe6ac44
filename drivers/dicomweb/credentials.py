"""Reads the tokens, passwords and TLS files of sources and destinations."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Final

from drivers.dicomweb.config import DicomWebDestination, DicomWebSource
from gateway.aio.tls import client_context, server_context
from gateway.config.keys.web_client import HEADER_VALUE, SECRET_FILE_KEYS
from gateway.kit.credential_files import CredentialFiles
from gateway.kit.http.web_client import LoginError
from gateway.kit.link_keys import named_files

TOKEN_LENGTH_MIN: Final = 16  # so that a client's token cannot be guessed


def destination_credentials(model: DicomWebDestination) -> CredentialFiles:
    """Read a destination's files. Blocks. Raises `LoginError`."""
    secrets = {key: Path(name) for key in SECRET_FILE_KEYS if (name := getattr(model, key)) is not None}
    make_context = client_context if model.uses_tls else None
    return _usable(CredentialFiles(secrets, named_files(model), make_context, owner=("link", "")))


def source_credentials(model: DicomWebSource) -> CredentialFiles:
    """Read a source's files. `secrets` has the token of each client. Blocks. Raises `LoginError`."""
    tokens = {name: Path(client.token_file) for name, client in model.clients.items()}
    make_context = None if model.cert is None else partial(server_context, takes_anybody=True)
    files = _usable(CredentialFiles(tokens, named_files(model), make_context, owner=("link", "")))
    files.secrets = {name: token.strip() for name, token in files.secrets.items()}
    owners: dict[str, str] = {}
    for name, token in files.secrets.items():
        if len(token) < TOKEN_LENGTH_MIN or not HEADER_VALUE.fullmatch(token):
            raise LoginError(
                f"client {name}: found a short or malformed token, expected one line of at least "
                f"{TOKEN_LENGTH_MIN} ASCII characters, such as the output of `openssl rand -hex 32`"
            )
        if owners.setdefault(token, name) != name:
            raise LoginError(f"client {name}: found the token of {owners[token]}, expected its own")
    return files


def _usable(files: CredentialFiles) -> CredentialFiles:
    for problem in files.problems:
        raise LoginError(f"{problem.path[-1]}: found {problem.found}, expected {problem.expected}")
    return files
