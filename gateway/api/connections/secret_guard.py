"""Keeps a stored secret from being sent to any peer but the one that the running configuration has for it.

A secret is stored unless the user typed it for this draft. Any file that a secret key names counts, so that a
test cannot be used to read files either. The functions block.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from pydantic import BaseModel

from gateway.api.connections.proposal import Proposal
from gateway.config.parsing.bounded_read import read_regular
from gateway.config.secret_marks import ParsedLoginUrl, Secret, SecretEntries, SecretInUrl
from gateway.config.secrets.secret_fields import Shape, fields_of
from gateway.config.values import FileRef
from gateway.core.contracts.connection_test import Connection


class _Secret(NamedTuple):
    key: str  # such as `password_file` or `headers.X-Key`
    value: bytes
    file: Path | None = None


def permitted_uses(connections: Iterable[Connection]) -> frozenset[str]:
    """Return a digest for each secret of the running connections, together with its key and its peer."""
    return frozenset(
        _use(connection, secret) for connection in connections for secret in _secrets(connection.model)
    )


def withheld_secrets(connection: Connection, proposal: Proposal) -> tuple[str, ...]:
    """Return the keys whose stored secrets this connection must not use. If there are any, do not connect."""
    return tuple(
        dict.fromkeys(
            secret.key
            for secret in _secrets(connection.model)
            if not _is_typed(secret, proposal) and _use(connection, secret) not in proposal.permitted
        )
    )


def retype_message(keys: Iterable[str]) -> str:
    """Return the explanation for the result of `withheld_secrets`."""
    return (
        f"type the secret of {', '.join(keys)} again: a stored secret is sent only to the host, port and TLS "
        "settings for which the running configuration has it"
    )


def secret_texts(model: BaseModel) -> list[str]:
    """Return the secrets of a model as text, so that they can be removed from messages."""
    return [secret.value.decode(errors="replace").strip() for secret in _secrets(model)]


def settings_digest(model: BaseModel, keys: Iterable[str] | None = None) -> str:
    """Return a digest of some fields of a model, by default all. A file counts by its content."""
    shapes, fields = fields_of(type(model)), type(model).model_fields
    values = [
        (name, _comparable(getattr(model, name), shapes[fields[name].alias or name]))
        for name in (fields if keys is None else keys)
        if name in fields
    ]
    return hashlib.sha256(repr(values).encode(errors="backslashreplace")).hexdigest()


def _comparable(value: object, shape: Shape) -> object:
    if isinstance(value, BaseModel):
        return settings_digest(value)
    if isinstance(value, list | tuple) and shape.entries is not None:
        return [_comparable(item, shape.entries) for item in value]
    if isinstance(value, str) and isinstance(shape.mark, FileRef):
        return hashlib.sha256(_content(Path(value))).hexdigest()
    return value


def _use(connection: Connection, secret: _Secret) -> str:
    tester = connection.tester
    peer = settings_digest(connection.model, tester.peer_keys)
    name = connection.name if tester.trusts_by_name else ""
    # The same tester implies the same protocol.
    use = (tester.run.__module__, peer, name, secret.key, secret.value)
    return hashlib.sha256(repr(use).encode(errors="backslashreplace")).hexdigest()


def _is_typed(secret: _Secret, proposal: Proposal) -> bool:
    if secret.file is not None:
        return proposal.typed_secrets.get(secret.file.name) == secret.value
    lines = [line.strip() for line in secret.value.decode(errors="replace").splitlines()]
    return all(any(line in text for text in proposal.typed_texts) for line in lines)


def _secrets(model: BaseModel, prefix: str = "") -> Iterator[_Secret]:
    shapes = fields_of(type(model))
    for name, field in type(model).model_fields.items():
        key = field.alias or name
        yield from _secrets_in(getattr(model, name), shapes[key], prefix + key)


def _secrets_in(value: object, shape: Shape, key: str) -> Iterator[_Secret]:
    mark = shape.mark
    inner = shape if mark is not None else shape.entries or Shape()
    if isinstance(value, BaseModel):
        yield from _secrets(value, f"{key}.")
    elif isinstance(value, Mapping):
        for name, item in value.items():
            if not (isinstance(mark, Secret) and mark.is_public(str(name), str(item))):
                yield from _secrets_in(item, inner, f"{key}.{name}")
    elif type(value) in {list, tuple, set, frozenset}:
        assert isinstance(value, Iterable)
        for item in value:
            yield from _secrets_in(item, inner, key)
    elif value is None:
        return
    elif isinstance(mark, FileRef) and mark.secret:
        yield _Secret(key, _content(Path(str(value))), Path(str(value)))
    elif isinstance(mark, SecretInUrl) and isinstance(value, ParsedLoginUrl):
        yield _Secret(key, f"//{value.login}@".encode())  # the rest is normalised, so it is not as typed
    elif isinstance(mark, Secret | SecretEntries) or (
        isinstance(mark, SecretInUrl) and set("@?").intersection(str(value))
    ):
        yield _Secret(key, str(value).encode(errors="backslashreplace"))


def _content(path: Path) -> bytes:
    try:
        return read_regular(path)
    except OSError:  # the test reports it; until then the file counts by its name
        return f"unreadable {path}".encode(errors="backslashreplace")
