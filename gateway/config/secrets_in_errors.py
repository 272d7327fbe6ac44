"""Keeps inline secrets out of the errors of a check, which go to logs, the console, shadows and fleets."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from typing import Final

from gateway.config.hidden_secrets import STARS, replace_spans, web_paths
from gateway.config.inline_secrets import find_secrets
from gateway.config.kinds import Kinds
from gateway.config.scalars import clip

_ERROR: Final = re.compile(r"((.*?):(\d+):\d+: found )(.*?)(, expected .*)", re.DOTALL)
# not masked, because masking the key name would reveal a secret equal to it
_ONLY_THE_KEY: Final = re.compile(r"the secret '[\w.-]+' in the YAML")
_DISTINCT: Final = 16  # characters; a shorter secret could match a word in the "expected" text by chance
_CUT_MIN: Final = 4


def hide_in_errors(errors: Iterable[str], read: Callable[[Path], bytes], kinds: Kinds) -> tuple[str, ...]:
    """Return the errors with stars where they quote a secret of their own line. `read` reads a file again."""

    @cache
    def secrets_of(file: str) -> list[tuple[range, str]] | None:
        try:
            text = read(Path(file)).decode(errors="replace")
        except (OSError, ValueError):  # a pipe, for example
            return None
        file_secrets: list[tuple[range, str]] = []
        line, position = 1, 0
        for secret in find_secrets(text, kinds):
            line, position = line + text.count("\n", position, secret.start), secret.start
            written = text[secret.start : secret.end]
            file_secrets.append(
                (range(line, line + written.count("\n") + 1), secret.value or written.strip("\"'"))
            )
        return file_secrets

    def hidden(error: str) -> str:
        match = _ERROR.fullmatch(error)
        if match is None or _ONLY_THE_KEY.fullmatch(match[4]):
            return error
        prefix, file, line, found, expected = match.groups()
        secrets = secrets_of(file)
        if secrets is None:
            return prefix + replace_spans(found, web_paths(found), lambda _: STARS) + expected
        for value in [value for lines, value in secrets if value and int(line) in lines]:
            for quoted in (value, clip(value, len(value) + len(STARS))):
                found = _without(found, quoted)
                expected = _without(expected, quoted) if len(quoted) >= _DISTINCT else expected
        return prefix + found + expected

    return tuple(map(hidden, errors))


def _without(text: str, secret: str) -> str:
    """Replace the secret, also where `clip` has cut off its end."""
    text = re.sub(rf"(?<!\w){re.escape(secret)}(?!\w)", STARS, text)
    for size in range(min(len(secret), len(text)), _CUT_MIN - 1, -1) if "…" in text else ():
        text = text.replace(f"{secret[:size]}…", STARS)
    return text
