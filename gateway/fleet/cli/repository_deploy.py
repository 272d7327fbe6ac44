"""The `gateway fleet deploy`, `extend` and `copy` commands: from a directory to the server in one step."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.core.formatting import first_few
from gateway.fleet.cli.repository_add import (
    add_prepared,
    configuration_options,
    pop_version_options,
    prepare,
    version_options,
    work_folder,
)
from gateway.fleet.cli.repository_options import (
    KIND,
    REPOSITORY,
    ConfigurationOptions,
    key_options,
    open_editor,
    print_outcome,
    split_names,
)
from gateway.fleet.cli.repository_policy import policy_options, pop_policy, roll_out
from gateway.fleet.errors import FleetError, VersionExistsError
from gateway.fleet.manifest import Kind, Manifest
from gateway.fleet.repository.policy_text import describe_policy
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.repository.editor import Editor, Outcome
    from gateway.fleet.repository.state import RepositoryState

_PATH: Final = click.argument("path", type=click.Path(path_type=Path, exists=True))
_COPY: Final = click.option(
    "--copy",
    "destinations",
    multiple=True,
    metavar="DEST",
    help="Afterwards, copy REPO to this directory, or with rsync to HOST:DIR.",
)
_DRY_RUN: Final = click.option(
    "--dry-run", is_flag=True, help="Show the differences for each gateway without changing anything."
)
_NOTHING_CHANGED: Final = "Dry run: nothing was changed."


@click.command(short_help="Add and publish a version, and copy the repository.")
@REPOSITORY
@click.argument("kind", type=KIND, metavar="KIND")
@_PATH
@click.option(
    "--to", multiple=True, required=True, metavar="GROUP", help="One or more groups, comma-separated."
)
@_COPY
@_DRY_RUN
@version_options
@policy_options
@key_options
def deploy(
    *,
    repository: Path,
    kind: Kind,
    path: Path,
    to: Sequence[str],
    destinations: Sequence[str],
    dry_run: bool,
    number: int | None,
    by: str | None,
    keys: Sequence[Path],
    passphrase_file: Path | None,
    **options: Any,
) -> None:
    """Run `add`, `publish` and `copy` in one step.

    Accepts the options of all three. Everything is checked before REPO is changed.
    """
    groups, policy = split_names(to), pop_policy(options)
    if not groups:
        raise click.UsageError("specify the target group: --to GROUP")
    manifest, configuration = pop_version_options(kind, path, options)
    with open_editor(repository, keys, passphrase_file) as editor, work_folder(kind) as work:
        from gateway.fleet.repository.plans import check_publication

        check_publication(editor, manifest, groups=groups, number=number)
        _check_destinations(repository, destinations)
        try:
            prepared = prepare(editor, manifest, path, Path(work), configuration, manifest.groups or groups)
        except VersionExistsError as error:
            raise FleetError(
                f"{error}.\nTo repeat only the copy: gateway fleet copy {repository} "
                f"{' '.join(destinations) or 'DEST'}\nTo publish the existing version: gateway fleet publish "
                f"{repository} {kind} {manifest.name} {manifest.version} --to {','.join(groups)}"
            ) from error
        if dry_run:
            for line in [*prepared.preview(groups), *describe_policy(policy), _NOTHING_CHANGED]:
                echo(line)
            return
        outcome, manifest = add_prepared(prepared), prepared.manifest
        if outcome.waiting:
            print_outcome(editor, outcome)
            raise FleetError(
                "the version is not published yet. Once it is approved: gateway fleet publish "
                f"{repository} {kind} {manifest.name} {manifest.version} --to {','.join(groups)}"
            )
        outcome = roll_out(
            editor, kind, manifest.name, manifest.version, groups, policy, by=by, number=number
        )
        _copy(editor, outcome, destinations)


@click.command(short_help="Extend a configuration to new or replaced gateways.")
@REPOSITORY
@_PATH
@click.option("--name", help="Default: the name of the directory.")
@click.option("--version", help="Default: the published version.")
@_COPY
@_DRY_RUN
@configuration_options
@key_options
def extend(
    *,
    repository: Path,
    path: Path,
    name: str | None,
    version: str | None,
    destinations: Sequence[str],
    dry_run: bool,
    keys: Sequence[Path],
    passphrase_file: Path | None,
    **options: Any,
) -> None:
    """Extend a configuration to new or replaced gateways.

    Encrypts and signs the configuration in PATH for the gateways that an existing version does not include
    yet. Its roll-outs continue, and the other gateways install nothing.
    """
    with open_editor(repository, keys, passphrase_file) as editor, work_folder("configuration") as work:
        from gateway.fleet.cli.repository_configuration import PreparedConfiguration

        editor.require_keys("configuration")
        manifest, groups = _find_configuration(editor.state, name or path.resolve().name, version)
        _check_destinations(repository, destinations)
        prepared = PreparedConfiguration(
            editor, manifest, path, Path(work), ConfigurationOptions(**options), manifest.groups or groups
        )
        title, gateways = f"configuration {manifest.name} {manifest.version}", prepared.new_gateways()
        outcome = None
        if not gateways:
            echo(f"Nothing to add to {title}: found no new gateway, and none with a new key.")
            echo("If a gateway is missing, run `gateway fleet members` again to update the list.")
        elif dry_run:
            for line in [f"{title} would be extended to", *prepared.preview_extension(gateways)]:
                echo(line)
        else:
            outcome = prepared.extend(gateways)
            echo(f"Extended {title} to {first_few(gateways, 20)}. The other gateways install nothing.")
            print_outcome(editor, outcome)
        if dry_run:
            echo(_NOTHING_CHANGED)
        else:
            _copy(editor, outcome, destinations)


def _find_configuration(state: RepositoryState, name: str, version: str | None) -> tuple[Manifest, list[str]]:
    """Return the version to extend, and the groups whose plans name it."""
    plans = [state.plan(group) for group in state.groups]
    if version is None:
        published = dict.fromkeys(
            (rollout.name, rollout.version)
            for plan in plans
            for rollout in plan.rollouts
            if rollout.kind == "configuration"
        )
        versions = [
            published_version for published_name, published_version in published if published_name == name
        ]
        if len(versions) != 1:
            raise FleetError(
                f"found {len(versions)} published versions of the configuration {name}, expected one: select "
                f"it with --name and --version. Published: {', '.join(map(' '.join, published)) or 'none'}"
            )
        version = versions[0]
    manifest = state.read(state.find("configuration", name, version)[0], Manifest)
    return manifest, [
        plan.group
        for plan in plans
        for rollout in (*plan.rollouts, *plan.fallbacks)
        if (rollout.kind, rollout.name, rollout.version) == ("configuration", name, version)
    ]


@click.command(short_help="Copy a repository to its server.")
@REPOSITORY
@click.argument("destinations", nargs=-1, required=True, metavar="DEST...")
def copy(*, repository: Path, destinations: Sequence[str]) -> None:
    """Copy REPO to a directory, or with rsync to HOST:DIR.

    No key is needed. Gateways see either the old publication or the complete new one. A destination that
    contains a different repository or a newer publication is rejected.
    """
    with open_editor(repository, (), None) as editor:
        _check_destinations(repository, destinations)
        _copy(editor, None, destinations)


def _check_destinations(repository: Path, destinations: Sequence[str]) -> None:
    from gateway.fleet.repository.copying import check_destination

    for destination in destinations:
        check_destination(repository, destination)


def _copy(editor: Editor, outcome: Outcome | None, destinations: Sequence[str]) -> None:
    from gateway.fleet.repository.copying import copy_repository

    repository, failures = editor.state.folder, []
    for destination in destinations:
        command = f"gateway fleet copy {repository} {destination}"
        try:
            copy_repository(repository, destination)
        except FleetError as error:
            failures.append(
                f"{error}\nPublication {editor.state.publication} was not copied. Retry: {command}"
            )
            continue
        echo(f"Copied publication {editor.state.publication} to {destination}.")
        if outcome is not None and outcome.waiting:
            echo(f"After approval, run: {command}")
    if failures:
        raise FleetError("\n".join(failures))
