"""Masks inline secrets in validation errors, which are sent to logs, the console, shadows and fleets."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from typing import Final

from gateway.config.kinds import Kinds
from gateway.config.parsing.reader import FILE_BYTES_MAX
from gateway.config.parsing.scalars import clip
from gateway.config.secrets.hidden_secrets import STARS, replace_spans, web_paths
from gateway.config.secrets.inline_secrets import find_secrets

_ERROR: Final = re.compile(r"((.*?):(\d+):\d+: found )(.*?)(, expected .*)", re.DOTALL)
# not masked, because masking the key name would reveal a secret equal to it
_ONLY_THE_KEY: Final = re.compile(r"the secret '[\w.-]+' in the YAML")
# characters; a shorter secret could match a word in the "expected" text by chance
_DISTINCT_LENGTH_MIN: Final = 16
_TRUNCATED_LENGTH_MIN: Final = 4


def hide_in_errors(errors: Iterable[str], read: Callable[[Path], bytes], kinds: Kinds) -> tuple[str, ...]:
    """Return the errors with any secret from the line they refer to masked. `read` reads a file's content."""

    @cache
    def secrets_of(file: str) -> list[tuple[range, str]] | None:
        try:
            data = read(Path(file))
        except (OSError, ValueError):  # a pipe, for example
            return None
        if len(data) > FILE_BYTES_MAX:  # it was not parsed, so no error quotes it
            return []
        text = data.decode(errors="replace")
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
        prefix, file, line, found_text, expected = match.groups()
        secrets = secrets_of(file)
        if secrets is None:
            return prefix + replace_spans(found_text, web_paths(found_text), lambda _: STARS) + expected
        for value in [value for lines, value in secrets if value and int(line) in lines]:
            for quoted in (value, clip(value, len(value) + len(STARS))):
                found_text = _mask(found_text, quoted)
                expected = _mask(expected, quoted) if len(quoted) >= _DISTINCT_LENGTH_MIN else expected
        return prefix + found_text + expected

    return tuple(map(hidden, errors))


def _mask(text: str, secret: str) -> str:
    """Mask the secret in `text`, even where `clip` has truncated it."""
    text = re.sub(rf"(?<!\w){re.escape(secret)}(?!\w)", STARS, text)
    for size in range(min(len(secret), len(text)), _TRUNCATED_LENGTH_MIN - 1, -1) if "…" in text else ():
        text = text.replace(f"{secret[:size]}…", STARS)
    return text
