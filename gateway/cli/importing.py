"""`gateway import`: a file of another program → a configuration of ours, and what was not carried over."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import click

from gateway.cli.import_command import Importer
from gateway.config.draft import Draft, map_text, site_text
from gateway.config.files import MAIN_FILE
from gateway.config.load import ConfigErrors, check
from gateway.config.maps import load_map
from gateway.config.whole_file import TABLE_BYTES_MAX, read_whole
from gateway.core.errors import ConfigError, GatewayError
from gateway.pipeline.maps.trial import try_map
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.text import echo

GATEWAY: Final = "imported"


def import_file(
    importer: Importer, path: Path | str, out: Path | None, options: Mapping[str, str | None]
) -> int:
    """Print the configuration, or write it into `out`; the exit code: 1 where nothing was carried over.

    `options` say of a table what it does not say itself; None for those that were not given.
    """
    try:
        data = b"" if importer.format.asks_device else read_whole(Path(path), TABLE_BYTES_MAX)
    except OSError as error:
        raise GatewayError(f"{path}: {error.strerror or error}") from error
    draft = importer.read(data, str(path), options)
    for remark in draft.remarks:
        echo(remark, err=True)
    if not draft.tag_count:
        echo(f"{path}: no tag could be carried over", err=True)
        return 1
    files = texts(draft, driver=importer.driver)
    faults = faults_of(files)
    if out is None:
        click.echo("\n".join(f"# {name}\n{text}" if len(files) > 1 else text for name, text in files.items()))
    else:
        write(files, out)
    for fault in faults:
        echo(f"{fault} (to be put right by hand)", err=True)
    echo(_summary(draft, len(faults)), err=True)
    return 0


def texts(draft: Draft, *, driver: str) -> dict[str, str]:
    """The files of a draft: their names within a configuration → their text."""
    files = {
        f"maps/{name}.yaml": map_text(draft, one, driver=driver) for name, one in draft.templates.items()
    }
    if draft.devices:
        files[MAIN_FILE] = site_text(draft, gateway=GATEWAY)
    return files


def faults_of(files: Mapping[str, str]) -> list[str]:
    """What `gateway check` says of the files; empty for what can be run as it is."""
    found: list[str] = []
    with TemporaryDirectory(prefix="gateway-import-") as home:
        directory = Path(home)
        write(files, directory)
        for name in files:
            try:
                if name != MAIN_FILE:
                    try_map(load_map(directory / name))
                    continue
                report = check(directory, kinds())
                found += map(str, report.errors)
                if report.site is not None:
                    compile_site(report.site)
            except ConfigErrors as errors:
                found += map(str, errors.errors)
            except ConfigError as error:
                found += str(error).splitlines()
        return [line.replace(f"{home}/", "") for line in found]


def write(files: Mapping[str, str], out: Path) -> None:
    """Write the files. Raises `GatewayError` where one of them is there already: nothing is written then."""
    for name in files:
        if (out / name).exists():
            raise GatewayError(f"{out / name}: is there already; name another directory with --out")
    for name, text in files.items():
        try:
            (out / name).parent.mkdir(parents=True, exist_ok=True)
            (out / name).write_text(text, encoding="utf-8")
        except OSError as error:
            raise GatewayError(f"{out / name}: {error.strerror or error}") from error


def _summary(draft: Draft, fault_count: int) -> str:
    counts = {
        "links": len(draft.links),
        "devices": len(draft.devices),
        "maps": len(draft.templates),
        "tags": draft.tag_count,
        "remarks": len(draft.remarks),
        "faults": fault_count,
    }
    said = [f"{count} {what if count != 1 else what[:-1]}" for what, count in counts.items() if count]
    guesses = [f"{kind} of {count} tag{'s' * (count != 1)}" for kind, count in draft.guesses.most_common()]
    return f"carried over: {', '.join(said)}" + (f"; guessed: {', '.join(guesses)}" if guesses else "")
