"""Reversible hiding of inline secrets, for files that a person or a cloud edits and sends back."""

from __future__ import annotations

import hmac
import re
from collections.abc import Iterable
from typing import Final

from gateway.config.hidden_secrets import hide_secrets
from gateway.config.inline_secrets import find_suspects, replace_secrets
from gateway.config.kinds import Kinds
from gateway.config.yaml_spans import parse
from gateway.core.errors import ConfigError

_HIDDEN: Final = re.compile(r"\(hidden-[0-9a-f]{12}\)")


def is_placeholder(text: str) -> bool:
    """Return whether `text` is what `SecretPlaceholders` puts in the place of a secret."""
    return _HIDDEN.fullmatch(text) is not None


class SecretPlaceholders:
    """Replaces each secret with `(hidden-…)`, a keyed hash by which `restore` finds the secret again."""

    def __init__(self, key: bytes, kinds: Kinds) -> None:
        """`key`: random, and known only to this gateway."""
        self._key: Final = key
        self._kinds: Final = kinds

    def hide(self, text: str) -> str:
        """Return the text with placeholders. Placeholders that it has already stay."""
        return replace_secrets(text, find_suspects(text, self._kinds), self._placeholder)

    def restore(self, name: str, text: str, file_texts: Iterable[str]) -> str:
        """Return the text of the file `name` with its secrets, which are taken from the files `file_texts`.

        Raises `ConfigError` if a secret is in none of them, or if its placeholder was moved to a place where
        the secret would be shown.
        """
        placeholders = set(_HIDDEN.findall(text))
        if not placeholders:
            return text
        secrets, declared = self._look_up(placeholders, file_texts)
        hidden = find_suspects(text, self._kinds) if declared else []

        def secret_of(match: re.Match[str]) -> str:
            line = text.count("\n", 0, match.start()) + 1
            prefix = f"{name}:{line}: found {match[0]}"
            if match[0] not in secrets:
                raise ConfigError(f"{prefix}, whose secret is not known any more: type it again")
            if match[0] in declared and not any(span.start <= match.start() < span.end for span in hidden):
                if not parse(text).is_whole:
                    return match[0]  # the check reports the syntax error
                raise ConfigError(
                    f"{prefix} where its secret would be visible, expected it as the value of a secret key: "
                    "move it back or delete it"
                )
            return secrets[match[0]] if "\r" in text else secrets[match[0]].replace("\r\n", "\n")

        return _HIDDEN.sub(secret_of, text)

    def _look_up(self, placeholders: set[str], file_texts: Iterable[str]) -> tuple[dict[str, str], set[str]]:
        """Return secrets by their placeholders, and the placeholders of those that the schema declares."""
        secrets: dict[str, str] = {}
        declared: set[str] = set()

        def record(secret: str) -> str:
            secrets.setdefault(self._placeholder(secret), secret)
            return secret

        for text in dict.fromkeys(file_texts):
            for secret in find_suspects(text, self._kinds):
                written = record(text[secret.start : secret.end])
                if secret.key and not secret.is_disguised:
                    declared.add(self._placeholder(written))
            hide_secrets(text, record)  # drafts of earlier releases have placeholders for parts of values
            if placeholders <= secrets.keys():
                break
        return secrets, declared

    def _placeholder(self, secret: str) -> str:
        if is_placeholder(secret):
            return secret
        data = secret.replace("\r\n", "\n").encode(errors="replace")
        return f"(hidden-{hmac.new(self._key, data, 'sha256').hexdigest()[:12]})"
