"""`gateway maps` and `gateway test-maps` on the command line."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

_MAPS_CONFIG: Final = click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Configuration with maps of its own. Default: this directory, else /etc/edge-gateway.",
)


@click.command("maps", short_help="List the device maps that `use:` takes.")
@click.argument("name", required=False)
@click.argument("files", metavar="[FILE]...", nargs=-1, type=click.Path(dir_okay=False, path_type=Path))
@_MAPS_CONFIG
def maps_(name: str | None, files: tuple[Path, ...], config: Path | None) -> None:
    """List the device maps that `use:` takes, or show the device map or document map called NAME.

    With FILEs, list the places in these documents that the map NAME does not carry over. The exit code is 1
    if it drops a place that it does not list as ignored, or refuses a document.
    """
    from gateway.cli.document_maps import find_document_map, print_coverage, print_document_map
    from gateway.cli.maps import is_device_map, print_map, print_maps
    from gateway.features.backup.cli_output import configuration

    where = configuration(config)
    if name is None:
        print_maps(where)
    elif files:
        raise SystemExit(print_coverage(name, files, where))
    elif not is_device_map(name, where) and (path := find_document_map(name, where)):
        print_document_map(path)
    else:
        print_map(name, where)


@click.command("test-maps", short_help="Run the test cases of maps and of a configuration.")
@click.argument("names", metavar="[DIR|NAME|FILE.yaml]...", nargs=-1)
@_MAPS_CONFIG
def test_maps(names: tuple[str, ...], config: Path | None) -> None:
    """Run the test cases of a configuration (without devices and brokers), of a map, or of a single file.

    Default: all maps, and the configuration in this directory. The exit code is 1 if a case fails.
    """
    from gateway.cli.maps import check_cases
    from gateway.features.backup.cli_output import configuration

    raise SystemExit(check_cases(names, configuration(config)))
