"""Options and helpers that the repository commands share: locating keys and printing results."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.fleet.manifest import KINDS
from gateway.terminal.control_options import Command
from gateway.terminal.options import FILE, ParsedType
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.identity import Member
    from gateway.fleet.repository.editor import Editor, Outcome
    from gateway.fleet.repository.keys import KeyRing


FOLDER: Final = click.Path(path_type=Path, file_okay=False)
REPOSITORY: Final = click.argument("repository", type=FOLDER, metavar="REPO")
KIND: Final = click.Choice(KINDS, case_sensitive=False)
MONTHS: Final = click.IntRange(1, 240)


class ConfigurationOptions(msgspec.Struct, frozen=True):
    """The options that apply only to configurations."""

    values: Path | None
    members: Path | None
    accept_key: Sequence[str]
    state: Path | None
    encrypt: bool
    no_check: bool


def with_options(command: Command, *options: Callable[[Command], Command]) -> Command:
    """Apply option decorators so that the help lists them in this order."""
    for option in reversed(options):
        command = option(command)
    return command


def key_options(command: Command) -> Command:
    """Add the `--keys` and `--passphrase-file` options, passed as `keys` and `passphrase_file`."""
    keys = click.option(
        "--keys",
        type=FOLDER,
        multiple=True,
        metavar="DIR",
        help="A directory with private keys, in addition to ~/.config/edge-gateway/fleet-keys.",
    )
    passphrase = click.option(
        "--passphrase-file", type=FILE, help="Read the passphrase or PIN from this file instead of prompting."
    )
    return keys(passphrase(command))


def option_type(name: str, parse: Callable[[str], object]) -> ParsedType:
    """Return an option type that converts text with `parse` and reports `ValueError` as a usage error."""

    def read(text: str) -> object:
        try:
            return parse(text)
        except ValueError as error:
            raise click.BadParameter(str(error)) from None

    return ParsedType(name, read)


def split_names(values: Sequence[str]) -> list[str]:
    """Return the distinct names in an option that may be repeated or comma-separated."""
    return list(dict.fromkeys(name.strip() for value in values for name in value.split(",") if name.strip()))


def now_ms() -> int:
    """Return the current Unix time in milliseconds, which is used as the signing time."""
    return time.time_ns() // 1_000_000


def default_keys_folder() -> Path:
    """Return the default folder for private keys.

    It is not next to the repository, because a web server might also serve the repository's parent folder.
    """
    return Path.home() / ".config/edge-gateway/fleet-keys"


def key_ring(keys: Sequence[Path], passphrase_file: Path | None) -> KeyRing:
    """Return a key ring of `keys` and the default key folder, which asks for a passphrase when needed."""
    from gateway.fleet.errors import FleetError
    from gateway.fleet.trust.verify import require_tuf

    require_tuf()
    from gateway.fleet.repository.keys import KeyRing
    from gateway.terminal.password import prompt_passphrase, read_passphrase

    for folder in keys:
        if not folder.is_dir():
            raise FleetError(f"{folder}: found no such directory, expected one with keys")
    return KeyRing(
        [*keys, default_keys_folder()],
        lambda file: prompt_passphrase(file) if passphrase_file is None else read_passphrase(passphrase_file),
    )


def new_passphrase(passphrase_file: Path | None) -> str:
    """Read or prompt for the passphrase of new keys. An empty string means no passphrase."""
    from gateway.terminal.password import read_passphrase

    if passphrase_file is not None:
        return read_passphrase(passphrase_file)
    if not sys.stdin.isatty():
        return ""
    prompt = "Passphrase for the private keys (Enter for none)"
    return str(
        click.prompt(prompt, default="", show_default=False, hide_input=True, confirmation_prompt=True)
    )


def open_editor(
    repository: Path, keys: Sequence[Path], passphrase_file: Path | None
) -> AbstractContextManager[Editor]:
    """Return a context manager that locks the repository and yields an editor for it."""
    ring = key_ring(keys, passphrase_file)
    from gateway.fleet.repository.editor import editing

    return editing(repository, ring, now_ms())


def print_outcome(editor: Editor, outcome: Outcome) -> None:
    """Print what was published, which signatures are missing, and what expires soon."""
    from gateway.fleet.repository.editor import missing_signatures
    from gateway.fleet.repository.overview import expiry_warnings
    from gateway.fleet.repository.review import describe_pending
    from gateway.fleet.trust.client import expires_ms
    from gateway.fleet.trust.layout import TIMESTAMP, format_day

    state = editor.state
    for change in outcome.waiting:
        echo(f"Not yet in effect: {describe_pending(state, change)}.")
        if missing_signatures(state, change):
            echo(f"Next: gateway fleet approve {state.folder}   (its code is {change.code})")
    if outcome.publication is not None and not outcome.waiting:
        echo(
            f"Publication {outcome.publication} is valid until "
            f"{format_day(expires_ms(state.roles[TIMESTAMP].signed))}."
        )
    for warning in () if outcome.waiting else expiry_warnings(state, editor.now_ms):
        echo(warning, err=True)


def fetch_members(state: Path | None) -> list[Member]:
    """Return the members registered with the fleet server on this machine. Raises `FleetError`."""
    import asyncio

    from gateway.fleet.identity import Member
    from gateway.fleet.local_socket import LocalRequest, send_request
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import default_state_dir

    socket = Locations.from_state_dir(state or default_state_dir()).server_socket
    return asyncio.run(send_request(socket, LocalRequest(action="members"), list[Member]))
