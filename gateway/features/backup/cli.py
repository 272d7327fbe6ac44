"""The `gateway backup` and `gateway restore` commands."""

from __future__ import annotations

import os
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.core import formatting
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import JOURNAL
from gateway.terminal.access_audit import write_audit
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.locate import state_dir_of
from gateway.terminal.parameters import config_option, configuration, plugins_option
from gateway.terminal.password import prompt_passphrase, read_passphrase
from gateway.terminal.running_site import find_site
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.features.backup.archive import BackupMetadata
    from gateway.features.backup.restore import Restored

_STATE_OPTION: Final = click.option(
    "--state",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="State directory. Default: $STATE_DIRECTORY, else that of the installed service, else ./state.",
)


_PASSPHRASE_FILE: Final = click.option(
    "--passphrase-file",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="File that contains the passphrase of an encrypted backup, on one line. Default: prompt for it.",
)
NICE: Final = 10  # lower priority than the running gateway
PASSPHRASE_CHARACTERS_MIN: Final = 8
PERSONAL: Final = "documents and patient data"


@click.command(short_help="Back up the configuration, journal and audit log.")
@click.argument("file", type=click.Path(path_type=Path))
@config_option
@_STATE_OPTION
@click.option("--with-secrets", is_flag=True, help="Include password and key files.")
@click.option("--with-objects", is_flag=True, help="Include the content of the objects in the site's store.")
@click.option("--without-history", is_flag=True, help="Omit older history. Undelivered values are included.")
@click.option("--encrypt", is_flag=True, help="Encrypt the backup. Prompts for the passphrase.")
@_PASSPHRASE_FILE
@click.option(
    "--list", "is_list", is_flag=True, help="Verify FILE and list its contents instead of creating a backup."
)
@json_option
@plugins_option
def backup(
    file: Path,
    config: Path | None,
    state: Path | None,
    with_secrets: bool,  # noqa: FBT001 - click passes flags positionally
    with_objects: bool,  # noqa: FBT001
    without_history: bool,  # noqa: FBT001
    encrypt: bool,  # noqa: FBT001
    passphrase_file: Path | None,
    is_list: bool,  # noqa: FBT001
) -> None:
    """Back up the configuration, journal and audit log.

    They are written to FILE. The gateway can keep running.
    """
    if is_list:
        list_backup(file, passphrase_file=passphrase_file)
    else:
        back_up(
            file,
            config=config,
            state=state,
            with_secrets=with_secrets,
            with_objects=with_objects,
            without_history=without_history,
            encrypt=encrypt,
            passphrase_file=passphrase_file,
        )


@click.command("restore", short_help="Restore a backup.")
@click.argument("file", type=click.Path(path_type=Path), required=False)
@config_option
@_STATE_OPTION
@_PASSPHRASE_FILE
@click.option("--force", is_flag=True, help="Replace existing files. The old files are renamed and kept.")
@click.option("--configuration-only", is_flag=True, help="Restore only the configuration. All state is kept.")
@click.option("--finish", "is_finish", is_flag=True, help="Only finish an interrupted restore.")
@click.option("--no-check", is_flag=True, help="Restore even if the gateway will not start.")
@click.option("--finish-reset", is_flag=True, help="Only finish the part of a factory reset that needs root.")
@plugins_option
def restore_command(
    file: Path | None,
    config: Path | None,
    state: Path | None,
    passphrase_file: Path | None,
    force: bool,  # noqa: FBT001
    configuration_only: bool,  # noqa: FBT001
    is_finish: bool,  # noqa: FBT001
    no_check: bool,  # noqa: FBT001
    finish_reset: bool,  # noqa: FBT001
) -> None:
    """Restore the configuration and state from FILE. The gateway must be stopped.

    If there are files already, it only lists what --force would keep and set aside.
    """
    if finish_reset:
        finish_factory_reset(config=config, state=state)
        return
    run_restore(
        file,
        config=config,
        state=state,
        force=force,
        is_finish=is_finish,
        is_checked=not no_check,
        configuration_only=configuration_only,
        passphrase_file=passphrase_file,
    )


def _audit(state: Path, action: str, target: str) -> None:
    """Audit a finished backup or restore. A failure is only a warning: both are needed when a disk fails."""
    from gateway.disk.gateway_user import GatewayUser

    try:
        with GatewayUser.from_state_dir(state).acting():
            write_audit(state, action, target)
    except GatewayError as error:
        noun = "backup" if action == "backup" else "restore"
        echo(f"warning: cannot write the {noun} to the audit log: {error.__cause__}", err=True)


def back_up(
    file: Path,
    *,
    config: Path | None,
    state: Path | None,
    with_secrets: bool,
    encrypt: bool = False,
    with_objects: bool = False,
    without_history: bool = False,
    passphrase_file: Path | None = None,
) -> None:
    """Create a backup and print a summary.

    With `encrypt`, prompt for the passphrase unless a file provides it.
    """
    from gateway.aio.host.software_version import software_version
    from gateway.features.backup.save import save

    passphrase = _new_passphrase(file, passphrase_file) if encrypt or passphrase_file else ""
    os.nice(NICE)
    config_path, state = find_site(config, state)
    state = state or state_dir_of(config_path)
    saved = save(
        file,
        config=config_path,
        state=state,
        with_secrets=with_secrets,
        version=software_version(),
        passphrase=passphrase,
        with_objects=with_objects,
        without_history=without_history,
    )
    if state.is_dir():
        contents = "with documents and secrets" if passphrase else "with secrets" if with_secrets else ""
        _audit(state, "backup", f"{file} {contents}".rstrip())
    emit(
        {
            **_head_record(file, saved.head),
            "config_files": saved.config_files,
            "state_files": saved.state_files,
            "content_bytes": saved.raw_bytes,
            "size_bytes": saved.size,
            "is_encrypted": bool(passphrase),
        },
        f"{file}: {saved.head.gateway or 'a gateway'}, epoch {saved.head.epoch}: "
        f"{formatting.format_count(saved.config_files, 'configuration file')}, "
        f"{formatting.format_count(saved.state_files, 'state file')}, "
        f"{formatting.size(saved.raw_bytes)} in {formatting.size(saved.size)}",
    )
    if passphrase:
        echo("the backup is encrypted: it cannot be restored without its passphrase")
    elif with_secrets:
        echo("the backup contains secrets: store it securely")
    _print_omitted_secrets(saved.head)
    if saved.head.has_console is not False and not saved.has_console_certificate:
        echo("the console's certificate and authority are not included: run as root with --with-secrets")
    if with_objects:
        echo(f"objects of the storage platform: {formatting.size(saved.objects.size)}")
    if saved.objects.damaged:
        echo(f"warning: {saved.objects.damaged} damaged object chunks are not in {file}", err=True)
    if saved.head.objects_left_out:
        echo(f"warning: {_objects(saved.head)} are not in {file}: use --with-objects", err=True)
    for omission in saved.head.elsewhere:
        echo(f"warning: the backup omits {omission}", err=True)
    if saved.head.personal:
        echo(
            f"warning: {PERSONAL} are not in {file}, because it is not encrypted: use --encrypt, or"
            " --passphrase-file",
            err=True,
        )


def _new_passphrase(file: Path, passphrase_file: Path | None) -> str:
    from gateway.features.backup.archive import BackupError

    passphrase = read_passphrase(passphrase_file) if passphrase_file else prompt_passphrase(file, is_new=True)
    if len(passphrase) < PASSPHRASE_CHARACTERS_MIN:
        raise BackupError(
            f"found a passphrase of {len(passphrase)} characters, expected at "
            f"least {PASSPHRASE_CHARACTERS_MIN}: no backup was made"
        )
    return passphrase


def _passphrase(file: Path, passphrase_file: Path | None) -> str:
    """Read or prompt for the passphrase of an existing backup. Return "" if it is not encrypted."""
    from gateway.features.backup.encryption import is_encrypted

    try:
        if not is_encrypted(file):
            return ""
    except OSError:  # reported when the backup is read
        return ""
    return read_passphrase(passphrase_file) if passphrase_file else prompt_passphrase(file)


def list_backup(file: Path, *, passphrase_file: Path | None = None) -> None:
    """Verify a whole backup and print its contents."""
    from gateway.features.backup.restore import verify

    read = verify(file, passphrase=_passphrase(file, passphrase_file))
    assert read.manifest is not None
    head = read.head
    if is_json():
        files = [
            {"name": item.name, "size_bytes": item.size, "mode": item.mode} for item in read.manifest.files
        ]
        emit({**_head_record(file, head), "files": files})
        return
    echo(f"gateway  {head.gateway or '-'}")
    echo(f"created  {_time(head.created_ns)} by version {head.version}")
    echo(f"epoch    {head.epoch}")
    echo(f"journal  {head.journal_directory or 'in the state directory'}")
    items = read.manifest.files
    echo(f"files    {len(items)}, {formatting.size(sum(item.size for item in items))}, all verified\n")
    for item in items:
        echo(f"{item.size:>12,}  {item.mode:03o}  {item.name}")
    _print_omitted_secrets(head)
    _print_omitted_data(head)


def run_restore(
    file: Path | None,
    *,
    config: Path | None,
    state: Path | None,
    force: bool,
    is_finish: bool,
    is_checked: bool = True,
    configuration_only: bool = False,
    passphrase_file: Path | None = None,
) -> None:
    """Restore a backup, or finish an interrupted restore, and print the result."""
    from gateway.features.backup.archive import BackupError
    from gateway.features.backup.restore import CannotStartError, Check, OccupiedError, restore
    from gateway.features.backup.scope import Scope
    from gateway.features.backup.swap import finish_interrupted

    config_path = configuration(config)
    to_state = state or state_dir_of(config_path)
    if is_finish:
        intent = finish_interrupted(to_state)
        echo("nothing to finish" if intent is None else f"the restore of {intent.backup} is finished")
        return
    if file is None:
        raise BackupError("no backup file given: use gateway restore FILE")
    passphrase = _passphrase(file, passphrase_file)
    check = Check.REPAIRABLE if is_checked else Check.NONE
    try:
        done = restore(
            file,
            config=config_path,
            state=to_state,
            force=force,
            passphrase=passphrase,
            check=check,
            scope=Scope.CONFIGURATION if configuration_only else Scope.FULL,
        )
    except OccupiedError as error:
        _print_list("this restore would set aside:", error.plan.set_aside, err=True)
        _print_list("it would keep:", error.plan.kept, err=True)
        for warning in error.plan.warnings:
            echo(f"warning: {warning}", err=True)
        raise
    except CannotStartError as error:
        raise CannotStartError(
            f"{error}\nTo restore it anyway and correct it afterwards, add --no-check."
        ) from error
    _print_restored(done)
    _audit(to_state, "restored", done.description)


def finish_factory_reset(*, config: Path | None, state: Path | None) -> None:
    """Do root's part of a factory reset, if the gateway has requested it."""
    from gateway.features.backup.archive import BackupError
    from gateway.features.backup.as_delivered import finish_reset

    config_path = configuration(config)
    errors = finish_reset(config_path, state or state_dir_of(config_path))
    if errors:
        raise BackupError("\n  ".join(["the factory reset could not delete:", *errors]))
    echo("nothing to finish" if errors is None else "the factory reset is finished")


def _head_record(file: Path, head: BackupMetadata) -> dict[str, object]:
    return {
        "file": file,
        "gateway": head.gateway,
        "created": formatting.rfc3339(head.created_ns),
        "version": head.version,
        "epoch": head.epoch,
        "omitted": {
            "secret_files": head.secrets,
            "inline_secrets": head.inline,
            "documents": bool(head.personal),
            "objects": bool(head.objects_left_out),
            "elsewhere": head.elsewhere,
        },
    }


def _print_restored(done: Restored) -> None:
    from gateway.features.backup.scope import Scope

    _print_list(
        f"restored {done.head.gateway or 'a gateway'} as of {_time(done.head.created_ns)}:", done.places
    )
    is_full = done.scope is Scope.FULL
    _print_list("kept, because it is newer than the backup:" if is_full else "kept:", done.plan.kept)
    _print_list("set aside:", done.plan.set_aside if done.aside else ())
    _print_list("previous files, kept until you remove them:", done.aside)
    _print_list("secrets of this machine that are not in the backup and were kept:", done.kept)
    if JOURNAL not in done.plan.untouched:
        echo(f"the next run's epoch is {done.epoch} or above, higher than any used before")
    for member, path in done.head.outside.items():
        echo(
            f"{path} was outside the configuration directory: it is now in {member} there; move it back "
            "manually"
        )
    if done.has_console_certificate:
        echo("restart the console, so that it uses the restored certificate")
    _print_omitted_data(done.head)
    _print_list("still missing:", done.missing)
    for warning in done.warnings:
        echo(f"warning: {warning}", err=True)
    _print_list("warning: the gateway will not start until you correct this:", done.errors, err=True)


def _print_list(title: str, lines: Sequence[str], *, err: bool = False) -> None:
    if lines:
        echo("\n  ".join([title, *lines]), err=err)


def _print_omitted_data(head: BackupMetadata) -> None:
    if head.personal:
        echo(f"{PERSONAL} are not included, because the backup was not encrypted")
    if head.objects_left_out:
        echo(f"{_objects(head)} are not included: the backup was made without --with-objects")
    for omission in head.elsewhere:
        echo(f"the backup omits {omission}")


def _objects(head: BackupMetadata) -> str:
    """Describe the omitted objects, with their size if it is known. Determining the size can require root."""
    size = "" if head.objects_left_out < 0 else f" ({formatting.size(head.objects_left_out)})"
    return f"objects of the storage platform{size}"


def _print_omitted_secrets(head: BackupMetadata) -> None:
    from gateway.features.backup.missing import lacks_fleet

    files = [f"{path} ({key})" for path, key in head.secrets.items()]
    inline = [f"{name.removeprefix('config/')}: {key}" for name, keys in head.inline.items() for key in keys]
    _print_list("secrets that are not included:", [*files, *inline])
    if lacks_fleet(head):
        echo("warning: this backup cannot restore the fleet on another machine: use --with-secrets")


def _time(wall_ns: int) -> str:
    return f"{datetime.fromtimestamp(wall_ns / 1e9, UTC):%Y-%m-%d %H:%M:%S} UTC"
