"""`gateway app add|list|change|rotate|revoke|remove`: programs that use the site's store."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo, table, write_out

if TYPE_CHECKING:
    from gateway.cluster.storage.api.applications import ApplicationView

_STATE: Final = state_option()
_NAME: Final = click.argument("name")
_MAY: Final = (
    "What it may do: verbs (read, write, read-tags, command) and a pattern. Can be given several times."
)
ANY: Final = "any"
_NO_SECTION: Final = "this gateway has no applications: there is no section `storage` in its configuration"


def _limits(command: Any) -> Any:
    """Options that `add` and `change` share. `any` takes a limit away."""
    options = (
        click.option(
            "--until", metavar="TIME", help="No longer than this, such as 2027-03-31; `any` for good."
        ),
        click.option("--storage", metavar="SIZE", help="In values and objects that it wrote, such as 20GB."),
        click.option("--keys", metavar="NUMBER", help="That it wrote."),
        click.option("--calls", metavar="NUMBER", help="Each second, at each gateway."),
        click.option("--rate", metavar="SIZE", help="Each second, at each gateway, such as 10MB."),
    )
    for option in reversed(options):
        command = option(command)
    return command


@click.group(short_help="Let programs use the site's store, with rights of their own.")
def app() -> None:
    """Applications: programs that use the site's store, objects, tags and commands (section `storage`).

    Each has a secret and rights of its own. Changes hold at once, at all gateways of the cluster.
    """


@app.command(short_help="Add an application, and print its secret.")
@_NAME
@click.option("--may", multiple=True, required=True, metavar='"VERBS PATTERN"', help=_MAY)
@_limits
@_STATE
def add(name: str, may: tuple[str, ...], state: Path | None, **limits: str | None) -> None:
    """Add the application NAME, and print the id and the secret with which it gets in. They are shown once.

    gateway app add mes --may "read,write recipes/*" --may "command press/sp"
    """
    for line in add_application(name, may, limits, state):
        echo(line)


@app.command("list", short_help="List applications.")
@click.option("--json", "as_json", is_flag=True, help="For programs: a line with an object for each.")
@_STATE
def list_applications(state: Path | None, *, as_json: bool) -> None:
    """List all applications: what they may do, use, and until when."""
    write_out("\n".join(listed(state, as_json=as_json)))


@app.command(short_help="Change rights and limits.")
@_NAME
@click.option("--may", multiple=True, metavar='"VERBS PATTERN"', help=f"{_MAY} These replace all it had.")
@_limits
@_STATE
def change(name: str, may: tuple[str, ...], state: Path | None, **limits: str | None) -> None:
    """Change what NAME may do, and how much. What is not named stays."""
    echo(change_application(name, may, limits, state))


@app.command(short_help="Make a new secret.")
@_NAME
@click.option(
    "--keep-old",
    default="24h",
    show_default=True,
    metavar="DURATION",
    help="How long the old one holds too; 0s: it ends at once, and its tokens with it.",
)
@_STATE
def rotate(name: str, keep_old: str, state: Path | None) -> None:
    """Make a new secret for NAME, and print it once. An application that was revoked gets in again."""
    for line in rotate_application(name, keep_old, state):
        echo(line)


@app.command(short_help="Let an application in no more.")
@_NAME
@_STATE
def revoke(name: str, state: Path | None) -> None:
    """End secrets and tokens of NAME at all gateways, and its streams. `rotate` lets it in again."""
    echo(revoke_application(name, state))


@app.command(short_help="Remove an application.")
@_NAME
@_STATE
def remove(name: str, state: Path | None) -> None:
    """Remove NAME. What it has written stays."""
    echo(remove_application(name, state))


def add_application(
    name: str, may: Sequence[str], limits: Mapping[str, str | None], state: Path | None
) -> Iterator[str]:
    """Its id and secret, and what it may. Raises `GatewayError`."""
    body = {"id": name, "may": may, **_limits_of(limits)}
    view = _changed(state, "add-application", f"{name}: {'; '.join(may)}", "POST", "", body)
    yield from _secret_of(view)
    yield f"{name} may {'; '.join(view.may)}"


def change_application(
    name: str, may: Sequence[str], limits: Mapping[str, str | None], state: Path | None
) -> str:
    """What holds from now on. Raises `GatewayError`."""
    from gateway.cluster.storage.api.applications import said_of

    body = {**({"may": tuple(may)} if may else {}), **_limits_of(limits)}
    whom = f"{name}: {said_of(body)}"
    view = _changed(state, "change-application", whom, "PATCH", _one(name), body)
    return f"{name} may {'; '.join(view.may)}"


def rotate_application(name: str, keep_old: str, state: Path | None) -> Iterator[str]:
    """The new secret. Raises `GatewayError`."""
    from gateway.config.time_parsing import length_ns

    try:
        keep_s = length_ns(keep_old) // 1_000_000_000
    except ValueError as error:
        raise GatewayError(f"--keep-old: {error}") from None
    path = f"{_one(name)}/secret"
    view = _changed(state, "change-application-secret", name, "POST", path, {"keep_old_s": keep_s})
    yield from _secret_of(view)
    yield f"the old secret holds for another {keep_old}" if keep_s else "the old secret has ended"


def revoke_application(name: str, state: Path | None) -> str:
    """Raises `GatewayError`."""
    _changed(state, "revoke-application", name, "DELETE", f"{_one(name)}/secret")
    return f"{name} gets in no more; `gateway app rotate {name}` gives it a new secret"


def remove_application(name: str, state: Path | None) -> str:
    """Raises `GatewayError`."""
    from gateway.terminal.access_audit import written_down

    with written_down(_home(state), "remove-application", name):
        _ask("DELETE", _one(name), state)
    return f"{name} is removed"


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """A line for each. Raises `GatewayError`."""
    from gateway.cluster.storage.api.applications import ApplicationView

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
    from pydantic_core import PydanticCustomError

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


def _moment_ms(text: str) -> int:
    from gateway.config.time_parsing import moment_ns

    return moment_ns(text, time.time_ns()) // 1_000_000


def _size(text: str) -> int:
    from gateway.config.values import size_bytes

    return size_bytes(text)


_OPTIONS: Final[Mapping[str, tuple[str, Any]]] = {
    "until": ("until_ms", _moment_ms),
    "storage": ("stored_bytes_max", _size),
    "keys": ("keys_max", _number),
    "calls": ("calls_per_s", _number),
    "rate": ("bytes_per_s", _size),
}


def _changed(
    state: Path | None, did: str, whom: str, method: str, path: str, body: object = None
) -> ApplicationView:
    """First the line in the audit, then the change."""
    from gateway.cluster.storage.api.applications import ApplicationView
    from gateway.terminal.access_audit import written_down

    with written_down(_home(state), did, whom):
        return msgspec.json.decode(_ask(method, path, state, body), type=ApplicationView)


def _home(state: Path | None) -> Path:
    """Where the audit is."""
    from gateway.terminal.http_client import usual_state

    home = state or usual_state()
    if not home.is_dir():
        raise GatewayError(f"found no state directory at {home}: no gateway runs here, or --state names it")
    return home


def _ask(method: str, path: str, state: Path | None, body: object = None) -> bytes:
    from gateway.cluster.cli.storage_requests import ask_storage
    from gateway.cluster.storage.api.applications import PATH

    return ask_storage(method, f"{PATH}{path}", state, body, missing=_NO_SECTION)
