"""Asks a running gateway about applications, writes down what people change, and words the answers."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import msgspec
from pydantic_core import PydanticCustomError

from gateway.cluster.cli.storage_client import ask_storage
from gateway.cluster.storage.api.applications import PATH, ApplicationView, said_of
from gateway.config.time_parsing import length_ns, moment_ns
from gateway.config.values import size_bytes
from gateway.core.errors import GatewayError
from gateway.terminal.access_audit import written_down
from gateway.terminal.http_client import usual_state
from gateway.terminal.text import table

ANY: Final = "any"
_NO_SECTION: Final = "this gateway has no applications: there is no section `storage` in its configuration"


def add(name: str, may: Sequence[str], limits: Mapping[str, str | None], state: Path | None) -> Iterator[str]:
    """Its id and secret, and what it may. Raises `GatewayError`."""
    body = {"id": name, "may": may, **_limits_of(limits)}
    view = _changed(state, "add-application", f"{name}: {'; '.join(may)}", "POST", "", body)
    yield from _secret_of(view)
    yield f"{name} may {'; '.join(view.may)}"


def change(name: str, may: Sequence[str], limits: Mapping[str, str | None], state: Path | None) -> str:
    """What holds from now on. Raises `GatewayError`."""
    body = {**({"may": tuple(may)} if may else {}), **_limits_of(limits)}
    whom = f"{name}: {said_of(body)}"
    view = _changed(state, "change-application", whom, "PATCH", _one(name), body)
    return f"{name} may {'; '.join(view.may)}"


def rotate(name: str, keep_old: str, state: Path | None) -> Iterator[str]:
    """The new secret. Raises `GatewayError`."""
    try:
        keep_s = length_ns(keep_old) // 1_000_000_000
    except ValueError as error:
        raise GatewayError(f"--keep-old: {error}") from None
    path = f"{_one(name)}/secret"
    view = _changed(state, "change-application-secret", name, "POST", path, {"keep_old_s": keep_s})
    yield from _secret_of(view)
    yield f"the old secret holds for another {keep_old}" if keep_s else "the old secret has ended"


def revoke(name: str, state: Path | None) -> str:
    """Raises `GatewayError`."""
    _changed(state, "revoke-application", name, "DELETE", f"{_one(name)}/secret")
    return f"{name} gets in no more; `gateway app rotate {name}` gives it a new secret"


def remove(name: str, state: Path | None) -> str:
    """Raises `GatewayError`."""
    with written_down(_home(state), "remove-application", name):
        _ask("DELETE", _one(name), state)
    return f"{name} is removed"


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """A line for each. Raises `GatewayError`."""
    views = msgspec.json.decode(_ask("GET", "", state), type=tuple[ApplicationView, ...])
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in views)
    elif not views:
        yield 'no applications: gateway app add NAME --may "read recipes/*"'
    else:
        yield from table([("NAME", "STATE", "KEYS", "STORED", "MAY"), *map(_row, views)])


def _row(one: ApplicationView) -> tuple[str, ...]:
    if not one.is_counted:
        return one.id, one.state, "unknown", "unknown", "; ".join(one.may)
    return one.id, one.state, str(one.keys), f"{one.quota_used_bytes / 1e6:.1f} MB", "; ".join(one.may)


def _secret_of(view: ApplicationView) -> Iterator[str]:
    yield f"id:     {view.id}"
    yield f"secret: {view.secret}"


def _one(name: str) -> str:
    return f"/{quote(name, safe='')}"


def _limits_of(limits: Mapping[str, str | None]) -> dict[str, int | None]:
    """Options as the API has them. Raises `GatewayError`."""
    found: dict[str, int | None] = {}
    for option, (field, parse) in _OPTIONS.items():
        text = limits[option]
        if text is None:
            continue
        try:
            found[field] = (None if option == "until" else 0) if text == ANY else parse(text)
        except PydanticCustomError as error:
            raise GatewayError(f"--{option}: {error.message()}") from None
        except ValueError as error:
            raise GatewayError(f"--{option}: {error}") from None
    return found


def _number(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < 16 and int(text) > 0):
        raise ValueError(f"found {text!r:.50}, expected a whole number above 0, or {ANY}")
    return int(text)


_OPTIONS: Final[Mapping[str, tuple[str, Any]]] = {
    "until": ("until_ms", lambda text: moment_ns(text, time.time_ns()) // 1_000_000),
    "storage": ("stored_bytes_max", size_bytes),
    "keys": ("keys_max", _number),
    "calls": ("calls_per_s", _number),
    "rate": ("bytes_per_s", size_bytes),
}


def _changed(
    state: Path | None, did: str, whom: str, method: str, path: str, body: object = None
) -> ApplicationView:
    """First the line in the audit, then the change."""
    with written_down(_home(state), did, whom):
        return msgspec.json.decode(_ask(method, path, state, body), type=ApplicationView)


def _home(state: Path | None) -> Path:
    """Where the audit is."""
    home = state or usual_state()
    if not home.is_dir():
        raise GatewayError(f"found no state directory at {home}: no gateway runs here, or --state names it")
    return home


def _ask(method: str, path: str, state: Path | None, body: object = None) -> bytes:
    return ask_storage(method, f"{PATH}{path}", state, body, missing=_NO_SECTION)
