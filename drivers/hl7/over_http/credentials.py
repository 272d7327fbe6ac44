"""Reads the passwords, tokens and certificates of a source or destination that uses HTTP."""

from __future__ import annotations

import base64
import hmac
from pathlib import Path
from typing import Final

from drivers.hl7.config import Hl7Destination, Hl7Source
from gateway.aio.tls import TlsFiles, client_context
from gateway.config.keys.web_client import SECRET_FILE_KEYS
from gateway.kit.credential_files import CredentialFiles
from gateway.kit.http.web_client import LoginError, token_problems
from gateway.kit.link_keys import named_files


def load_credentials(model: Hl7Source | Hl7Destination) -> CredentialFiles:
    """Read the secret files, and a destination's certificates. Blocks. Raises `LoginError`."""
    paths = {key: Path(name) for key in SECRET_FILE_KEYS if (name := getattr(model, key, None)) is not None}
    is_tls_client = isinstance(model, Hl7Destination) and model.uses_tls
    credentials = CredentialFiles(
        paths,
        named_files(model) if is_tls_client else TlsFiles(),
        client_context if is_tls_client else None,
        owner=("link", ""),  # only used by `reread`
    )
    for problem in (*credentials.problems, *token_problems(credentials.secrets)):
        raise LoginError(f"{problem.path[-1]}: found {problem.found}, expected {problem.expected}")
    if credentials.secrets.get("password_file") == "":
        raise LoginError("password_file: found an empty file, expected a password")
    return credentials


class Login:
    """The credentials that a source accepts. Without any, it accepts every request."""

    def __init__(self, model: Hl7Source) -> None:
        """Read the source's secret files. Blocks. Raises `LoginError`."""
        secrets = load_credentials(model).secrets
        self._expected: Final[dict[str, bytes]] = {}  # by authentication scheme
        if model.username is not None:
            self._expected["Basic"] = f"{model.username}:{secrets['password_file']}".encode()
        if model.token_file is not None:
            self._expected["Bearer"] = secrets["token_file"].strip().encode()

    @property
    def challenge(self) -> str:
        """The value of the WWW-Authenticate header."""
        return ", ".join(f'{scheme} realm="hl7"' for scheme in self._expected)

    def accepts(self, authorization: str) -> bool:
        """Return whether a request with this Authorization header may send messages."""
        scheme, _, value = authorization.partition(" ")
        expected = self._expected.get(scheme.capitalize())
        if expected is None:
            return not self._expected
        presented = value.strip().encode("latin-1")
        try:
            return hmac.compare_digest(
                base64.b64decode(presented) if scheme.lower() == "basic" else presented, expected
            )
        except ValueError:  # not Base64
            return False
