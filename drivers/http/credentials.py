"""Reads the secrets and TLS files of a link."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from drivers.http.models import HttpLink
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.config.keys.web_client import SECRET_FILE_KEYS
from gateway.core.errors import Problem
from gateway.kit.credential_files import CredentialFiles
from gateway.kit.http.web_client import token_problems
from gateway.kit.link_keys import named_files

TOKEN_LENGTH_MIN: Final = 16  # of a webhook's token, so that it cannot be guessed


class Credentials(CredentialFiles):
    """The content of a link's files, as `WebCredentials`. Paths in `problems` are relative to the link."""

    def __init__(self, model: HttpLink, link: str = "") -> None:
        """Read the files. `link` names the link in the warnings of `reread`."""
        self._is_webhook: Final = model.listen is not None
        secrets = {key: Path(name) for key in SECRET_FILE_KEYS if (name := getattr(model, key)) is not None}
        make_context: Callable[[TlsFiles], ssl.SSLContext] | None = client_context if model.uses_tls else None
        if self._is_webhook and model.cert is not None:
            make_context = partial(server_context, takes_anybody=True)
        super().__init__(secrets, named_files(model), make_context, owner=("link", link))

    def check_secrets(self, secrets: dict[str, str]) -> list[Problem]:
        """Reject a token that cannot be sent, and a webhook's token that is too short."""
        problems = list(token_problems(secrets))
        length = len(secrets.get("token_file", "").strip())
        if self._is_webhook and 0 < length < TOKEN_LENGTH_MIN:
            expected = f"at least {TOKEN_LENGTH_MIN}, such as the output of `openssl rand -hex 32`"
            problems.append(Problem(("token_file",), f"a token of {length} characters", expected))
        return problems
