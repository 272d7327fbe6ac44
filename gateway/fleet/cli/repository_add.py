"""The `gateway fleet add` command, which checks, packs and signs a version."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

import click
import msgspec

from gateway.fleet.cli.repository_options import (
    KIND,
    REPOSITORY,
    ConfigurationOptions,
    fetch_members,
    key_options,
    open_editor,
    print_outcome,
    split_names,
    with_options,
)
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Kind, Manifest, Needs
from gateway.terminal.control_options import Command, state_option
from gateway.terminal.json_output import ALWAYS_JSON_OPTION
from gateway.terminal.options import FILE
from gateway.terminal.text import echo, write_out

if TYPE_CHECKING:
    from gateway.fleet.repository.editor import Editor, Outcome

NOTES_MAX: Final = 2_000
_IN_MEMORY: Final = "/dev/shm"  # noqa: S108 - only the parent of a folder that tempfile creates


class Prepared(Protocol):
    """A version that has been checked but not yet added to the repository."""

    manifest: Manifest

    def preview(self, groups: Sequence[str]) -> list[str]:
        """Return lines that describe what the version would change on the gateways of `groups`."""

    def add(self) -> Outcome:
        """Write and sign the version, and complete `manifest`."""


def configuration_options(command: Command) -> Command:
    """Add the options of `ConfigurationOptions`."""
    return with_options(
        command,
        click.option(
            "--values", type=FILE, help="Configurations only: a CSV table with one row per gateway."
        ),
        click.option(
            "--encrypt", is_flag=True, help="Configurations only: encrypt even if there are no secrets."
        ),
        click.option(
            "--members", type=FILE, help="Configurations only: encrypt for the keys in this member list."
        ),
        click.option(
            "--accept-key",
            multiple=True,
            metavar="GATEWAY",
            help="Configurations only: accept the new key of this replaced gateway.",
        ),
        state_option(),
        click.option(
            "--no-check",
            is_flag=True,
            help="Configurations only: leave validation to the gateways, e.g. if a driver is not "
            "installed here.",
        ),
    )


def version_options(command: Command) -> Command:
    """Add the options that `pop_version_options` reads."""
    return with_options(
        command,
        click.option(
            "--name", help="Default: the name of the directory or wheel, or 'gateway' for a release."
        ),
        click.option("--version", help="The version. Releases, drivers and firmware declare their own."),
        click.option(
            "--for", "groups", multiple=True, metavar="GROUP", help="Only these groups may install it."
        ),
        click.option(
            "--release-min", default="", metavar="VERSION", help="The oldest release that may install it."
        ),
        click.option(
            "--release-max", default="", metavar="VERSION", help="The newest release that may install it."
        ),
        click.option("--notes", default="", help="Notes for the approver."),
        configuration_options,
    )


def pop_version_options(
    kind: Kind, path: Path, options: dict[str, Any]
) -> tuple[Manifest, ConfigurationOptions]:
    """Remove the values of `version_options` from `options`, and check them."""
    configuration_options = {field: options.pop(field) for field in ConfigurationOptions.__struct_fields__}
    version, notes = options.pop("version"), options.pop("notes")
    if kind != "configuration" and (
        used := [option for option, value in configuration_options.items() if value]
    ):
        raise click.UsageError(f"--{used[0].replace('_', '-')} applies only to configurations")
    if kind in {"maps", "configuration"} and version is None:
        raise click.UsageError(f"specify the version of the {kind}: --version 1.4")
    if len(notes) > NOTES_MAX:
        raise click.UsageError(f"found --notes of {len(notes):,} characters, expected at most {NOTES_MAX:,}")
    manifest = Manifest(
        kind=kind,
        name=options.pop("name") or _default_name(kind, path),
        version=version or "",
        groups=tuple(split_names(options.pop("groups"))),
        needs=Needs(release_min=options.pop("release_min"), release_max=options.pop("release_max")),
        notes=notes,
    )
    return manifest, ConfigurationOptions(**configuration_options)


@click.command(short_help="Check, pack and sign a version.")
@REPOSITORY
@click.argument("kind", type=KIND, metavar="KIND")
@click.argument("path", type=click.Path(path_type=Path, exists=True))
@version_options
@key_options
def add(
    *,
    repository: Path,
    kind: Kind,
    path: Path,
    keys: Sequence[Path],
    passphrase_file: Path | None,
    **options: Any,
) -> None:
    """Check what is in PATH, pack it into REPO, and sign it. No gateway gets it until it is published.

    \b
    KIND           PATH
    maps           a directory of maps, or one
    configuration  the directory with gateway.yaml
    firmware       an image for MCUboot, or a directory of them
    release        the Debian package of the gateway
    driver         a wheel, or a directory with it and those of its libraries
    """
    manifest, configuration = pop_version_options(kind, path, options)
    with open_editor(repository, keys, passphrase_file) as editor, work_folder(kind) as work:
        prepared = prepare(editor, manifest, path, Path(work), configuration, manifest.groups)
        outcome, manifest = add_prepared(prepared), prepared.manifest
        print_outcome(editor, outcome)
        if not outcome.waiting:
            echo(
                f"Next: gateway fleet publish {repository} {kind} {manifest.name} {manifest.version} --to "
                f"{','.join(manifest.groups) or 'GROUP'}"
            )


def work_folder(kind: Kind) -> tempfile.TemporaryDirectory[str]:
    """Return a temporary directory for checking a version.

    For a configuration it will contain secrets, so it is created in memory if possible.
    """
    is_in_memory = kind == "configuration" and os.access(_IN_MEMORY, os.W_OK)
    return tempfile.TemporaryDirectory(dir=_IN_MEMORY if is_in_memory else None)


def prepare(
    editor: Editor,
    manifest: Manifest,
    path: Path,
    work: Path,
    options: ConfigurationOptions,
    groups: Sequence[str],
) -> Prepared:
    """Check a new version, writing only into `work`. See `PreparedConfiguration` for `groups`."""
    from gateway.fleet.repository.versions import check_new

    editor.require_keys(manifest.kind)
    if manifest.kind != "configuration":
        manifest, folder = _check_files(manifest, path, work)
        check_new(editor, manifest)
        return _PreparedFiles(editor, manifest, folder, work)
    from gateway.fleet.cli.repository_configuration import PreparedConfiguration

    check_new(editor, manifest)
    return PreparedConfiguration(editor, manifest, path, work, options, groups)


def add_prepared(prepared: Prepared) -> Outcome:
    """Add a prepared version to the repository and print a summary of its contents."""
    from gateway.fleet.repository.review import describe_manifest

    outcome, manifest = prepared.add(), prepared.manifest
    echo(f"Added {manifest.kind} {manifest.name} {manifest.version}: {describe_manifest(manifest)}.")
    return outcome


class _PreparedFiles:
    """The `Prepared` implementation for every kind except configurations."""

    def __init__(self, editor: Editor, manifest: Manifest, folder: Path, work: Path) -> None:
        self.manifest = manifest
        self._editor, self._folder, self._work = editor, folder, work

    def preview(self, groups: Sequence[str]) -> list[str]:
        from gateway.fleet.repository.preview import preview_files

        return list(preview_files(self._editor.state, self.manifest, groups, self._folder, self._work))

    def add(self) -> Outcome:
        from gateway.fleet.repository.versions import add_folder

        self.manifest, outcome = add_folder(self._editor, self.manifest, self._folder)
        return outcome


def _default_name(kind: Kind, path: Path) -> str:
    if kind == "release":
        return "gateway"
    if path.is_dir():
        return path.resolve().name
    return path.name.partition("-")[0] if kind != "maps" and "-" in path.name else path.name.partition(".")[0]


def _check_files(manifest: Manifest, path: Path, work: Path) -> tuple[Manifest, Path]:
    """Check the files, and return the manifest completed from them and the directory to pack."""
    from gateway.fleet.releases.building import describe_driver, describe_release
    from gateway.fleet.repository.inputs import prepare_firmware, prepare_maps

    if manifest.kind == "maps":
        return manifest, prepare_maps(path, work)
    if manifest.kind == "firmware":
        folder, versions = prepare_firmware(path, work)
        if not manifest.version and len(versions) > 1:
            raise FleetError(
                f"found images with the versions {', '.join(versions)}: give them a common version with "
                "--version"
            )
        return (msgspec.structs.replace(manifest, version=manifest.version or versions[0]), folder)
    folder, version, needs, formats = (describe_release if manifest.kind == "release" else describe_driver)(
        path, work
    )
    if manifest.version not in {"", version}:
        raise FleetError(
            f"{path}: found version {version}, but --version is {manifest.version}: omit --version"
        )
    needs = msgspec.structs.replace(
        needs,
        release_min=manifest.needs.release_min or needs.release_min,
        release_max=manifest.needs.release_max or needs.release_max,
    )
    return (msgspec.structs.replace(manifest, version=version, needs=needs, formats=formats), folder)


@click.command(short_help="Print the fleet's gateways and their public keys.")
@state_option()
@ALWAYS_JSON_OPTION
def members(state: Path | None) -> None:
    """Print the fleet's gateways and their public keys.

    The list comes from the fleet server on this machine, as JSON for `gateway fleet add --members`.
    """
    write_out(msgspec.json.format(msgspec.json.encode(fetch_members(state))).decode())
