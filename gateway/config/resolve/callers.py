"""Programs that may send commands over HTTP, and their tokens."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping as Named
from pathlib import Path
from typing import Final

from gateway.config.faults import Collector, locate
from gateway.config.models import HttpCaller
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.config.parsing.tree import FilePosition, Mapping, Node
from gateway.config.resolve.links import resolve_file_paths
from gateway.config.resolve.selection import Selection
from gateway.config.site import CallerSpec

TOKEN_CHARACTERS_MIN: Final = 20
_TOKEN: Final = re.compile(rb"[A-Za-z0-9._~+/=-]+")  # RFC 6750 §2.1
_BOM: Final = b"\xef\xbb\xbf"  # UTF-8 byte order mark, which some editors add
_EXPECTED: Final = (
    f"at least {TOKEN_CHARACTERS_MIN} letters, digits or ._~+/=- on one line, such as the output of `openssl "
    "rand -hex 32`"
)


def callers(
    models: Named[str, HttpCaller], http: Node | None, selection: Selection, errors: Collector
) -> dict[str, CallerSpec]:
    """Return the specs of the HTTP callers whose token is valid. `http` is the section that contains them."""
    specs: dict[str, CallerSpec] = {}
    owners: dict[bytes, str] = {}
    section = http.items.get("commands") if isinstance(http, Mapping) else None
    if not isinstance(section, Mapping):
        return specs
    for name, declared in models.items():
        node, position = section.items[name], section.places[name]
        model = resolve_file_paths(declared, node, position, errors)
        if selection.check(node, model.match) and selection.check_where(node, model.match, model.where):
            selection.check_writable(node, model.match, model.where)
        token_position = locate(node, ("token_file",), position)
        digest = _digest(Path(model.token_file), token_position, errors)
        if digest is None:
            continue
        if (owner := owners.setdefault(digest, name)) != name:
            errors.add((token_position, f"the same token as '{owner}'", "a unique token for each caller"))
        specs[name] = CallerSpec(name=name, model=model, token_digest=digest)
    return specs


def token_digest(token: bytes) -> bytes:
    """Return the SHA-256 digest of a token. Only the digest is stored and compared."""
    return hashlib.sha256(token).digest()


def _digest(path: Path, position: FilePosition, errors: Collector) -> bytes | None:
    """Return the digest of the token in a file, or None if it has no valid token.

    Errors never include the token.
    """
    try:
        token = read_bounded(path, SECRET_BYTES_MAX).removeprefix(_BOM).strip()
    except OSError:  # already reported by `resolve_file_paths`
        return None
    if _TOKEN.fullmatch(token) and len(token) >= TOKEN_CHARACTERS_MIN:
        return token_digest(token)
    if not token:
        problem = "an empty file"
    elif _TOKEN.fullmatch(token):
        problem = f"a token of {len(token)} characters"
    else:
        problem = "a token with invalid characters"
    errors.add((position, problem, _EXPECTED))
    return None
