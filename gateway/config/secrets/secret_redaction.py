"""Removes the values of a configuration's declared secrets from other text, such as logs and status."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from gateway.config.credentials import FOLDER
from gateway.config.parsing.bounded_read import CONFIG_BYTES_MAX, read_regular
from gateway.config.secrets.hidden_secrets import STARS, hide_secrets, url_secrets, web_paths
from gateway.config.secrets.inline_secrets import find_secrets
from gateway.config.secrets.inventory import Inventory

# A shorter secret may be an ordinary word. Masking that word everywhere would reveal it.
_CHARACTERS_MIN: Final = 12
_FILE_BYTES_MAX: Final = 16_384


def secret_values(inventory: Inventory, state: Path) -> list[str]:
    """Return the inline secrets and the lines of secret files, longest first.

    Files that this user cannot read are skipped.
    """
    values: set[str] = set()
    for text in _texts(path for path in inventory.files if path not in inventory.maps):
        for secret in find_secrets(text, inventory.kinds):
            value = secret.value or text[secret.start : secret.end]
            values.add(value)
            values.update(value[start:end] for start, end in (*url_secrets(value), *web_paths(value)))
    files = [named.path for named in inventory.named if named.is_secret]
    for folder in (inventory.files[0].parent / FOLDER, state / FOLDER):
        with suppress(OSError):
            files += folder.iterdir()
    for text in _texts(files, _FILE_BYTES_MAX):
        values.update(line.strip() for line in text.splitlines() if not line.startswith(("-----", "#")))
    values |= {json.dumps(value)[1:-1] for value in values}
    return sorted((value for value in values if len(value) >= _CHARACTERS_MIN), key=len, reverse=True)


def mask_known_secrets(data: bytes, values: Iterable[str] = ()) -> bytes:
    """Return `data` with each of `values`, and everything that `hide_secrets` finds, replaced
    by asterisks.
    """
    for value in values:
        data = data.replace(value.encode(), STARS.encode())
    # latin-1 preserves all other bytes
    return hide_secrets(data.decode("latin-1"), lambda _: STARS).encode("latin-1")


def _texts(paths: Iterable[Path], bytes_max: int = CONFIG_BYTES_MAX) -> Iterator[str]:
    for path in paths:
        with suppress(OSError):
            yield read_regular(path, bytes_max).decode(errors="replace")
