"""`gateway fleet add`: checks a version, packs it and signs it."""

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
    ask_for_members,
    key_options,
    listed,
    opened,
    print_outcome,
    with_options,
)
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Kind, Manifest, Needs
from gateway.terminal.control_options import Command, state_option
from gateway.terminal.options import FILE
from gateway.terminal.text import echo, write_out

if TYPE_CHECKING:
    from gateway.fleet.repository.editor import Editor, Outcome

NOTES_MAX: Final = 2_000
_IN_MEMORY: Final = "/dev/shm"  # noqa: S108 - only the parent of a folder that tempfile makes


class Prepared(Protocol):
    """A version that is checked, and not yet in the repository."""

    manifest: Manifest

    def preview(self, groups: Sequence[str]) -> list[str]:
        """Return what it would change on the gateways of these groups."""

    def add(self) -> Outcome:
        """Write and sign it, and complete `manifest`."""


def configuration_options(command: Command) -> Command:
    """Add the options of `ConfigurationOptions`."""
    return with_options(
        command,
        click.option("--values", type=FILE, help="Configuration: a CSV table with a row for each gateway."),
        click.option("--encrypt", is_flag=True, help="Configuration: encrypt it although it has no secret."),
        click.option("--members", type=FILE, help="Configuration: encrypt it for the keys in this list."),
        click.option(
            "--accept-key",
            multiple=True,
            metavar="GATEWAY",
            help="Configuration: this gateway was replaced; use its new key.",
        ),
        state_option(),
        click.option(
            "--no-check",
            is_flag=True,
            help="Configuration: only gateways check it; for a driver that is not here.",
        ),
    )


def version_options(command: Command) -> Command:
    """Add the options that `take_version` reads."""
    return with_options(
        command,
        click.option("--name", help="Default: that of the folder or wheel; of a release: gateway."),
        click.option("--version", help="Releases, drivers and firmware say their own."),
        click.option(
            "--for", "groups", multiple=True, metavar="GROUP", help="Only these groups may install it."
        ),
        click.option(
            "--release-min", default="", metavar="VERSION", help="The oldest release that may install it."
        ),
        click.option(
            "--release-max", default="", metavar="VERSION", help="The newest release that may install it."
        ),
        click.option("--notes", default="", help="For the person who approves."),
        configuration_options,
    )


def take_version(kind: Kind, path: Path, options: dict[str, Any]) -> tuple[Manifest, ConfigurationOptions]:
    """Remove the values of `version_options` from `options`, and check them."""
    own = {field: options.pop(field) for field in ConfigurationOptions.__struct_fields__}
    version, notes = options.pop("version"), options.pop("notes")
    if kind != "configuration" and (given := [option for option, value in own.items() if value]):
        raise click.UsageError(f"--{given[0].replace('_', '-')} is only for a configuration")
    if kind in {"maps", "configuration"} and version is None:
        raise click.UsageError(f"say which version of the {kind} this is: --version 1.4")
    if len(notes) > NOTES_MAX:
        raise click.UsageError(f"found --notes of {len(notes):,} characters, expected at most {NOTES_MAX:,}")
    manifest = Manifest(
        kind=kind,
        name=options.pop("name") or _usual_name(kind, path),
        version=version or "",
        groups=tuple(listed(options.pop("groups"))),
        needs=Needs(release_min=options.pop("release_min"), release_max=options.pop("release_max")),
        notes=notes,
    )
    return manifest, ConfigurationOptions(**own)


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
    maps           a folder of maps, or one
    configuration  the folder with gateway.yaml
    firmware       an image for MCUboot, or a folder of them
    release        the Debian package of the gateway
    driver         a wheel, or a folder with it and those of its libraries
    """
    manifest, configuration = take_version(kind, path, options)
    with opened(repository, keys, passphrase_file) as editor, work_folder(kind) as work:
        prepared = prepare(editor, manifest, path, Path(work), configuration, manifest.groups)
        outcome, manifest = add_prepared(prepared), prepared.manifest
        print_outcome(editor, outcome)
        if not outcome.waiting:
            echo(
                f"Next: gateway fleet publish {repository} {kind} {manifest.name} {manifest.version} --to "
                f"{','.join(manifest.groups) or 'GROUP'}"
            )


def work_folder(kind: Kind) -> tempfile.TemporaryDirectory[str]:
    """Return a folder for the check. That of a configuration gets secrets, so it is in memory if possible."""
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
    """Check a new version, and write only into `work`. `groups`: as for `PreparedConfiguration`."""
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
    """Add a version, and print what it holds."""
    from gateway.fleet.repository.review import describe_manifest

    outcome, manifest = prepared.add(), prepared.manifest
    echo(f"Added {manifest.kind} {manifest.name} {manifest.version}: {describe_manifest(manifest)}.")
    return outcome


class _PreparedFiles:
    """`Prepared` for all kinds but configurations."""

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


def _usual_name(kind: Kind, path: Path) -> str:
    if kind == "release":
        return "gateway"
    if path.is_dir():
        return path.resolve().name
    return path.name.partition("-")[0] if kind != "maps" and "-" in path.name else path.name.partition(".")[0]


def _check_files(manifest: Manifest, path: Path, work: Path) -> tuple[Manifest, Path]:
    """Return the manifest with what the files declare, and the folder to pack."""
    from gateway.fleet.releases.building import describe_driver, describe_release
    from gateway.fleet.repository.inputs import prepare_firmware, prepare_maps

    if manifest.kind == "maps":
        return manifest, prepare_maps(path, work)
    if manifest.kind == "firmware":
        folder, versions = prepare_firmware(path, work)
        if not manifest.version and len(versions) > 1:
            raise FleetError(
                f"found images of the versions {', '.join(versions)}: name them together with --version"
            )
        return (msgspec.structs.replace(manifest, version=manifest.version or versions[0]), folder)
    folder, version, needs, formats = (describe_release if manifest.kind == "release" else describe_driver)(
        path, work
    )
    if manifest.version not in {"", version}:
        raise FleetError(
            f"{path}: found the version {version}, and --version says {manifest.version}: leave it out"
        )
    needs = msgspec.structs.replace(
        needs,
        release_min=manifest.needs.release_min or needs.release_min,
        release_max=manifest.needs.release_max or needs.release_max,
    )
    return (msgspec.structs.replace(manifest, version=version, needs=needs, formats=formats), folder)


@click.command(short_help="Print the gateways of the fleet with their public keys.")
@state_option()
def members(state: Path | None) -> None:
    """Print the gateways that the fleet server here knows, as JSON for `gateway fleet add --members`."""
    write_out(msgspec.json.format(msgspec.json.encode(ask_for_members(state))).decode())
