"""Programs that may send commands over HTTP, and their tokens."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping as Named
from pathlib import Path
from typing import Final

from gateway.config.faults import Collector, locate
from gateway.config.links import with_files
from gateway.config.models import HttpCaller
from gateway.config.selection import Selection
from gateway.config.site import CallerSpec
from gateway.config.tree import FilePosition, Mapping, Node
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole

TOKEN_CHARACTERS_MIN: Final = 20
_TOKEN: Final = re.compile(rb"[A-Za-z0-9._~+/=-]+")  # RFC 6750 §2.1
_MARK: Final = b"\xef\xbb\xbf"  # some editors write it in front
_EXPECTED: Final = (
    f"at least {TOKEN_CHARACTERS_MIN} letters, digits or ._~+/=- in one line, as `openssl rand -hex 32` gives"
)


def callers(
    models: Named[str, HttpCaller], http: Node | None, selection: Selection, faults: Collector
) -> dict[str, CallerSpec]:
    """Those without a fault. `http`: the section in which they stand."""
    specs: dict[str, CallerSpec] = {}
    owners: dict[bytes, str] = {}
    section = http.items.get("commands") if isinstance(http, Mapping) else None
    if not isinstance(section, Mapping):
        return specs
    for name, written in models.items():
        node, place = section.items[name], section.places[name]
        model = with_files(written, node, place, faults)
        if selection.check(node, model.match) and selection.check_where(node, model.match, model.where):
            selection.check_writable(node, model.match, model.where)
        where = locate(node, ("token_file",), place)
        digest = _digest(Path(model.token_file), where, faults)
        if digest is None:
            continue
        if (owner := owners.setdefault(digest, name)) != name:
            faults.add((where, f"the token of '{owner}' again", "a token of its own for each caller"))
        specs[name] = CallerSpec(name=name, model=model, token_digest=digest)
    return specs


def token_digest(token: bytes) -> bytes:
    """What is kept of a token, and compared."""
    return hashlib.sha256(token).digest()


def _digest(path: Path, place: FilePosition, faults: Collector) -> bytes | None:
    """Of the token in a file; None where there is none. Nothing of it is shown."""
    try:
        token = read_whole(path, SECRET_BYTES_MAX).removeprefix(_MARK).strip()
    except OSError:  # which `with_files` has said
        return None
    if _TOKEN.fullmatch(token) and len(token) >= TOKEN_CHARACTERS_MIN:
        return token_digest(token)
    if not token:
        found = "an empty file"
    elif _TOKEN.fullmatch(token):
        found = f"a token of {len(token)} characters"
    else:
        found = "a token with other characters"
    faults.add((place, found, _EXPECTED))
    return None
