"""`gateway backup` and `gateway restore` on the command line."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.parameters import config_option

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
    help="Passphrase of an encrypted backup, as a line of text. Default: it is asked for.",
)


@click.command(short_help="Copy configuration, journal and audit into one file.")
@click.argument("file", type=click.Path(path_type=Path))
@config_option
@_STATE_OPTION
@click.option("--with-secrets", is_flag=True, help="Copy password and key files too.")
@click.option("--with-objects", is_flag=True, help="Copy the content of objects in the site's store too.")
@click.option("--encrypt", is_flag=True, help="Encrypt it. The passphrase is asked for.")
@_PASSPHRASE_FILE
@click.option("--list", "is_list", is_flag=True, help="Write nothing: verify FILE and list its contents.")
def backup(
    file: Path,
    config: Path | None,
    state: Path | None,
    with_secrets: bool,  # noqa: FBT001 - click hands flags over as they are
    with_objects: bool,  # noqa: FBT001
    encrypt: bool,  # noqa: FBT001
    passphrase_file: Path | None,
    is_list: bool,  # noqa: FBT001
) -> None:
    """Copy configuration, journal and audit into FILE. The gateway can keep running."""
    from gateway.features.backup.cli_output import back_up, list_backup

    if is_list:
        list_backup(file, passphrase_file=passphrase_file)
    else:
        back_up(
            file,
            config=config,
            state=state,
            with_secrets=with_secrets,
            with_objects=with_objects,
            encrypt=encrypt,
            passphrase_file=passphrase_file,
        )


@click.command(short_help="Restore a backup.")
@click.argument("file", type=click.Path(path_type=Path), required=False)
@config_option
@_STATE_OPTION
@_PASSPHRASE_FILE
@click.option("--force", is_flag=True, help="Replace existing files, which are kept under other names.")
@click.option("--finish", "is_finish", is_flag=True, help="Only finish an interrupted restore.")
@click.option("--no-check", is_flag=True, help="Restore even if the gateway will not start.")
@click.option("--finish-reset", is_flag=True, help="Only finish a factory reset, where that needs root.")
def restore(
    file: Path | None,
    config: Path | None,
    state: Path | None,
    passphrase_file: Path | None,
    force: bool,  # noqa: FBT001
    is_finish: bool,  # noqa: FBT001
    no_check: bool,  # noqa: FBT001
    finish_reset: bool,  # noqa: FBT001
) -> None:
    """Restore configuration and state from the backup FILE. The gateway must be stopped."""
    from gateway.features.backup.cli_output import finish_factory_reset, put_back

    if finish_reset:
        finish_factory_reset(config=config, state=state)
        return
    put_back(
        file,
        config=config,
        state=state,
        force=force,
        is_finish=is_finish,
        is_checked=not no_check,
        passphrase_file=passphrase_file,
    )
