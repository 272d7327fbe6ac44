"""`gateway fleet add`: checks a version, packs it and signs it."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
import msgspec

from gateway.cli.fleet.repository_options import KIND, REPOSITORY, key_options, listed, opened, tell
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Kind, Manifest, Needs
from gateway.terminal.control_options import state_option
from gateway.terminal.options import FILE
from gateway.terminal.text import echo, write_out

if TYPE_CHECKING:
    from gateway.fleet.identity import Member
    from gateway.fleet.repository.editor import Editor, Outcome

NOTES_MAX: Final = 2_000
_IN_MEMORY: Final = "/dev/shm"  # noqa: S108 - only the parent of a folder that tempfile makes


class _ConfigurationOptions(msgspec.Struct, frozen=True):
    values: Path | None
    members: Path | None
    state: Path | None
    encrypt: bool
    no_check: bool


@click.command(short_help="Check, pack and sign a version.")
@REPOSITORY
@click.argument("kind", type=KIND, metavar="KIND")
@click.argument("path", type=click.Path(path_type=Path, exists=True))
@click.option("--name", help="Default: that of the folder or wheel; of a release: gateway.")
@click.option("--version", help="Releases, drivers and firmware say their own.")
@click.option("--for", "groups", multiple=True, metavar="GROUP", help="Only these groups may install it.")
@click.option("--release-min", default="", metavar="VERSION", help="The oldest release that may install it.")
@click.option("--release-max", default="", metavar="VERSION", help="The newest release that may install it.")
@click.option("--notes", default="", help="For the person who approves.")
@click.option("--values", type=FILE, help="Configuration: a CSV table with a row for each gateway.")
@click.option("--encrypt", is_flag=True, help="Configuration: encrypt it although it has no secret.")
@click.option("--members", type=FILE, help="Configuration: encrypt it for the keys in this list.")
@state_option()
@click.option(
    "--no-check", is_flag=True, help="Configuration: only gateways check it; for a driver that is not here."
)
@key_options
def add(
    *,
    repository: Path,
    kind: Kind,
    path: Path,
    name: str | None,
    version: str | None,
    groups: Sequence[str],
    release_min: str,
    release_max: str,
    notes: str,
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
    if kind != "configuration" and (given := [option for option, value in options.items() if value]):
        raise click.UsageError(f"--{given[0].replace('_', '-')} is only for a configuration")
    if kind in {"maps", "configuration"} and version is None:
        raise click.UsageError(f"say which version of the {kind} this is: --version 1.4")
    if len(notes) > NOTES_MAX:
        raise click.UsageError(f"found --notes of {len(notes):,} characters, expected at most {NOTES_MAX:,}")
    manifest = Manifest(
        kind=kind,
        name=name or _usual_name(kind, path),
        version=version or "",
        groups=tuple(listed(groups)),
        needs=Needs(release_min=release_min, release_max=release_max),
        notes=notes,
    )
    # Secrets of a configuration are written for its check, so they stay off the disk where that is possible.
    parent = _IN_MEMORY if kind == "configuration" and os.access(_IN_MEMORY, os.W_OK) else None
    with opened(repository, keys, passphrase_file) as editor, tempfile.TemporaryDirectory(dir=parent) as work:
        from gateway.fleet.repository.review import describe_manifest

        editor.require_keys(kind)
        if kind == "configuration":
            manifest, outcome = _add_configuration(
                editor, manifest, path, Path(work), _ConfigurationOptions(**options)
            )
        else:
            manifest, outcome = _add_files(editor, manifest, path, Path(work))
        title = f"{kind} {manifest.name} {manifest.version}"
        echo(f"Added {title}: {describe_manifest(manifest)}.")
        tell(editor, outcome)
        if not outcome.waiting:
            echo(
                f"Next: gateway fleet publish {repository} {title} --to "
                f"{','.join(manifest.groups) or 'GROUP'}"
            )


def _usual_name(kind: Kind, path: Path) -> str:
    if kind == "release":
        return "gateway"
    if path.is_dir():
        return path.resolve().name
    return path.name.partition("-")[0] if kind != "maps" and "-" in path.name else path.name.partition(".")[0]


def _add_files(editor: Editor, manifest: Manifest, path: Path, work: Path) -> tuple[Manifest, Outcome]:
    from gateway.fleet.releases.building import describe_driver, describe_release
    from gateway.fleet.repository.inputs import prepare_firmware, prepare_maps
    from gateway.fleet.repository.versions import add_folder

    if manifest.kind == "maps":
        return add_folder(editor, manifest, prepare_maps(path, work))
    if manifest.kind == "firmware":
        folder, versions = prepare_firmware(path, work)
        if not manifest.version and len(versions) > 1:
            raise FleetError(
                f"found images of the versions {', '.join(versions)}: name them together with --version"
            )
        return add_folder(
            editor, msgspec.structs.replace(manifest, version=manifest.version or versions[0]), folder
        )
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
    return add_folder(
        editor, msgspec.structs.replace(manifest, version=version, needs=needs, formats=formats), folder
    )


def _add_configuration(
    editor: Editor, manifest: Manifest, path: Path, work: Path, options: _ConfigurationOptions
) -> tuple[Manifest, Outcome]:
    from gateway.fleet.repository.configuration_check import ConfigurationChecker
    from gateway.fleet.repository.configurations import ConfigurationFolder
    from gateway.fleet.repository.versions import add_configuration, check_new, unpack_newest_maps

    check_new(editor, manifest)
    # This machine's authorities say nothing about a gateway, and loading them takes two thirds of each check.
    os.environ["SSL_CERT_FILE"] = os.devnull
    checker = ConfigurationChecker(work, path, unpack_newest_maps(editor.state, work / "maps"))
    folder = ConfigurationFolder(path, options.values, checker)
    if options.encrypt or options.members is not None:
        reason = "you asked for it"
    else:
        reason = folder.secret() or ("it needs the names of the gateways" if folder.needs_names else "")
    recipients = _members(options, reason) if reason else None
    if not options.no_check:
        echo("Checking the configuration of each gateway.", err=True)
    built = folder.build(recipients, manifest.groups, is_checked=not options.no_check)
    for note in built.notes:
        echo(f"{note} (warning)", err=True)
    added = add_configuration(editor, manifest, built.packed)
    echo(
        "It is encrypted for each gateway."
        if reason
        else "It is not encrypted: whoever reaches the repository can read it."
    )
    return added


def _members(options: _ConfigurationOptions, reason: str) -> list[Member]:
    from gateway.fleet.local_socket import NotRunning
    from gateway.fleet.repository.configurations import read_members

    if options.members is not None:
        return read_members(options.members)
    try:
        return _ask_for_members(options.state)
    except NotRunning as error:
        raise FleetError(
            f"the configuration is encrypted, as {reason}, and no fleet server here tells the gateways' keys "
            f"({error}). Run `gateway fleet members > FILE` where it runs, and name the file with --members"
        ) from error


@click.command(short_help="Print the gateways of the fleet with their public keys.")
@state_option()
def members(state: Path | None) -> None:
    """Print the gateways that the fleet server here knows, as JSON for `gateway fleet add --members`."""
    write_out(msgspec.json.format(msgspec.json.encode(_ask_for_members(state))).decode())


def _ask_for_members(state: Path | None) -> list[Member]:
    import asyncio

    from gateway.fleet.identity import Member
    from gateway.fleet.local_socket import Question, ask
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import usual_state

    socket = Locations.of(state or usual_state()).server_socket
    return asyncio.run(ask(socket, Question(action="members"), list[Member]))
