"""The contract between the gateway and a feature.

A feature is a package whose `feature.py` defines `FEATURE`. That module imports nothing but this one: it
refers to each part as `"module:NAME"`, relative to the package, and the host imports a part only when a site
needs it. An installed package adds a feature with an entry point in the group `edge_gateway.features`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, TypeAlias

import msgspec

CONTRACT: Final = 1
"""Version of `Feature` and of the types of its parts."""


class Files(msgspec.Struct, frozen=True, kw_only=True):
    """What backups and the factory reset must know about a feature's files.

    Without any declaration, everything in the state directory is backed up, restored and reset. Keep a
    feature's state in `features/NAME/` there: while the feature is missing, all of that folder counts as
    secret. Paths are relative to the state directory, and `*` matches any text within one name.
    """

    # Files or folders that only a backup with secrets contains, each with what it holds.
    secrets: Mapping[str, str] = {}
    # The same for copies and history, which a replacement gateway does not need.
    secret_copies: Mapping[str, str] = {}
    # For each file that is partly secret, `(data: bytes, kinds: Kinds) -> bytes` returns the rest.
    redact: Mapping[str, str] = {}
    # `(site: Site) -> Iterable[str]`: what a restored configuration needs, and no backup contains.
    lacking: str = ""
    # `(state: Path) -> Iterable[Path]`: what root deletes outside the state of an installed gateway.
    reset: str = ""


Heading: TypeAlias = Literal[
    "set up", "run", "inspect", "operate", "commission", "hospital", "several gateways"
]
"""The sections of `gateway --help`, in order."""


class CliCommand(msgspec.Struct, frozen=True):
    """A command of `gateway`. `gateway --help` imports its module: keep slow imports inside functions."""

    reference: str  # a `click.Command`
    heading: Heading = "operate"  # not used for a subcommand


class Feature(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of one feature. Each is optional."""

    contract: int  # the `CONTRACT` for which it was written
    requires: tuple[str, ...] = ()  # the names of the features that it imports
    sections: Mapping[str, str] = {}
    compile: str = ""
    services: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()
    commands: Mapping[str, CliCommand] = {}  # by name; "journal replay" adds a subcommand to another group
    command_hooks: str = ""  # a subclass of `gateway.terminal.hooks.CommandHooks`
    # `(config: Path, state: Path) -> None`, by the name of a file in the state directory. While that file
    # exists, `gateway run` calls the function before it reads anything. An exception ends the start.
    before_start: Mapping[str, str] = {}
    pages: tuple[str, ...] = ()  # each a tuple of `gateway.console.page.Page` and `Panel`
    files: Files = Files()
