"""The contract between the gateway and a feature.

A feature is a package whose `feature.py` defines `FEATURE`. That module imports nothing but this one: it
refers to each part as `"module:NAME"`, relative to the package, and the host imports a part only when a site
needs it. An installed package adds a feature with an entry point in the group `edge_gateway.features`.
"""

from __future__ import annotations

import enum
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
    # `(site: Site) -> Iterable[str]`: lists what a restored configuration needs but no backup contains.
    lacking: str = ""
    # `(staged: Mapping[str, Path], state: Path) -> Iterable[str]`: keeps withdrawn access out of the entries
    # of the state that a restore has staged, and names the access that returns.
    access: str = ""
    # `(state: Path) -> Iterable[Path]`: what root deletes outside the state of an installed gateway.
    reset: str = ""


Heading: TypeAlias = Literal[
    "set up", "run", "inspect", "operate", "commission", "hospital", "several gateways"
]
"""The sections of `gateway --help`, in order."""


class CliCommand(msgspec.Struct, frozen=True):
    """A command of `gateway`. Without `summary`, `gateway --help` has to import its module."""

    reference: str  # a `click.Command`
    heading: Heading = "operate"  # not used for a subcommand
    summary: str = ""  # the command's line in `gateway --help`


class Section(msgspec.Struct, frozen=True):
    """A top-level key of the configuration. Its code is imported only for a site that has the key.

    Without `read`, the section is validated, the files that it names are checked and watched, and
    `site.section(TheModel)` returns it.
    """

    model: str  # a `gateway.config.model.Model`, also for `gateway schema` and for hiding secrets
    # `(reading: SectionReader) -> object` returns what `site.section` finds, or None.
    read: str = ""
    # If not empty, the section is a list of models that every included file may extend. This describes it.
    list_of: str = ""
    # `(node: Node, directory: Path, kinds: Kinds) -> Iterable[Path]`: the site's own maps that it uses.
    maps: str = ""
    has_webhooks: bool = False  # if so, a URL under a misspelled key or in a comment is hidden as a secret
    # Keys that name entries, so that forms can follow a rename: {"routes.*.from": ("documents.sources",)}.
    # `link`, `uplink` and `match` need no declaration. ("device/tag",) stands for a tag or a pattern.
    references: Mapping[str, tuple[str, ...]] = {}
    # `(SupplyInput) -> Supply` of `gateway.config.resolve.supplied`: devices whose values the feature puts
    # into the hub as events. It is called before the rules are read, so they can match these devices.
    devices: str = ""


class Companion(msgspec.Struct, frozen=True, kw_only=True):
    """An entry of another collection, which the form for a new entry offers on the same screen."""

    kind: str
    key: str = ""  # the companion's key that receives the new entry's name
    needed_by: str = ""  # instead: a key of the new entry; if it is set, the companion must exist


class Collection(msgspec.Struct, frozen=True, kw_only=True):
    """Entries of a section that the page Connections lists, and edits with forms made from their models."""

    kind: str  # unique; `connections?add=KIND` opens the form
    path: tuple[str, ...]  # the keys that lead to the entries
    title: str  # in the plural
    noun: str  # as in "Add recipient"
    about: str  # a sentence that says what such an entry is for
    layout: Literal["named", "list", "single"] = "named"
    order: int = 50
    is_prominent: bool = False  # it has a section on the page even while it is empty
    parent: str = ""  # it is offered only while this other collection has entries
    component: str = ""  # the `ComponentKind` that reports the state of an entry under its name
    summary: tuple[str, ...] = ()  # the keys whose values the list shows to engineers
    has_test: bool = False  # `POST /config/test` can test an entry
    companion: Companion | None = None


class Stage(enum.IntEnum):
    """When a service starts. Within a stage, features start after those that they require."""

    BEFORE_LINKS = 1  # starts before devices are read, and stops last, when no more values arrive
    BEFORE_SERVERS = 2  # starts as soon as devices are being read
    LAST = 3


class ServiceEntry(msgspec.Struct, frozen=True, kw_only=True):
    """One service of a feature: when a site has it, and what its `start` and `reload` receive.

    With `section`, a site that has this section has the service, which receives the section. Without, a site
    for which `Feature.compile` returns a plan has it, and it receives the plan.
    """

    name: str  # in the log, `/v1/status` and `/healthz`
    create: str = "service:create"  # `(ports: Ports) -> Service`
    section: str = ""  # a key of `Feature.sections`
    # `(compiled: Compiled) -> object | None` is received in place of the section or plan. None: no service.
    settings: str = ""
    stage: Stage = Stage.LAST
    needs_restart: bool = False  # a reload neither adds nor removes it
    reads_files: bool = False  # it is also reloaded when only a file has changed, such as a certificate
    leftovers: tuple[str, ...] = ()  # files in the state directory, deleted while the site lacks the service


class Process(msgspec.Struct, frozen=True, kw_only=True):
    """A separate process that a container runs when it is needed, as a path unit does under systemd."""

    name: str  # in the log
    arguments: tuple[str, ...]  # of `gateway`; `{config}` and `{state}` stand for those directories
    triggers: tuple[str, ...]  # files in the state directory; it is started while one of them exists
    # For a job that ends by itself: a file whose existence also starts it once when the container starts. If
    # the gateway fails while the job runs, it is restarted in place, so that the job can roll back a change.
    job_record: str = ""


class Feature(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of one feature. Each is optional."""

    contract: int  # the `CONTRACT` for which it was written
    requires: tuple[str, ...] = ()  # the names of the features that it imports
    sections: Mapping[str, Section] = {}  # by key
    compile: str = ""  # a `gateway.pipeline.plan.planners.Planner`, for sites with one of the sections
    compile_always: bool = False  # call `compile` for every site
    services: tuple[ServiceEntry, ...] = ()
    # `(site: Site) -> Iterable[UplinkTopics]`: what it subscribes to. Only for sites with one of `sections`.
    topics: str = ""
    # `(site: Site, state: Path, clock: Clock) -> Iterable[tuple[str, ComponentSettings]]`, by component id:
    # lets a configuration change determine which components it affects, and test their peers.
    probes: str = ""
    # `(site: Site) -> Iterable[connection_test.Connection]`: the entries of its sections that
    # the console can test.
    connections: str = ""
    # `(state: Path) -> Iterable[tuple[str, bool]]`: the changes that the feature itself installs pending
    # confirmation, each with an identifier and whether it was rolled back.
    trials: str = ""
    # `(state: Path) -> bool`: whether it is undoing such a change. The change plan rejects no reload then.
    is_rolling_back: str = ""
    # For each URL prefix that it owns (`/api/v1/NAME`, `/v1/NAME`): `(ports: Ports) -> Iterable[Route]`.
    routes: Mapping[str, str] = {}
    # `async (state: Path, *, created_by: str, by: str) -> None` revokes the credentials that were created by
    # a user who is no longer an administrator, or with that user's API token. It raises `GatewayError`.
    revoke: str = ""
    # The keys that decide who gets access, such as `"fleet.server.readers"`. In the console, only an
    # administrator may change them or the files that they name.
    access_settings: tuple[str, ...] = ()
    # `(directory: Path, state: Path) -> Mapping[str, str]`: the configuration files that the feature would
    # overwrite, each with the reason. Forms do not change them, and the editor warns.
    managed_files: str = ""
    # `(directory: Path, state: Path, changed: Mapping[str, bytes | None]) -> tuple[str, str] | None`: the
    # author and reason for the configuration's history, if the feature wrote these changed files.
    change_author: str = ""
    # `(ports: Ports) -> Iterable[gateway.core.pair.shared_state.SharedTable]`: the state that the gateways of
    # a redundant pair share. It is only called in a pair, before any service starts.
    shared_tables: str = ""
    # `async (ports: Ports, removal: gateway.core.changes.removal.Removal) -> Iterable[str]`: what the feature
    # would lose with these tags and devices. The change plan lists the warnings. `change_plan` can say more.
    removal_warnings: str = ""
    # `async (ports: Ports, change: Change) -> Iterable[Consequence]`, of `gateway.core.changes.change_plan`:
    # what a new configuration does to the feature's state. It must change nothing.
    change_plan: str = ""
    # `(compiled: Compiled) -> msgspec.Struct | None`: what `change.old` and `change.new` return to
    # `change_plan`. It may run in another process, and the result is stored, so it must hold no secret.
    # It is called for the same sites as `compile`, or for all if the feature has no section.
    change_facts: str = ""
    commands: Mapping[str, CliCommand] = {}  # by name; "journal replay" adds a subcommand to another group
    command_hooks: str = ""  # a subclass of `gateway.terminal.hooks.CommandHooks`
    # `(config: Path, state: Path) -> None`, by the name of a file in the state directory. While that file
    # exists, `gateway run` calls the function before it reads anything. An exception ends the start.
    before_start: Mapping[str, str] = {}
    processes: tuple[Process, ...] = ()
    pages: tuple[str, ...] = ()  # each a tuple of `gateway.console.page.Page` and `Panel`
    collections: tuple[Collection, ...] = ()  # the entries of its sections that have forms in the console
    files: Files = Files()
