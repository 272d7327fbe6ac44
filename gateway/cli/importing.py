"""`gateway import FORMAT FILE`: converts a file of another program. Drivers supply the formats."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from gateway.core.errors import ConfigError, GatewayError
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.config.draft import Draft
    from gateway.core.plugin import ImportFormat

_HELP: Final = """Convert FILE to a configuration, or to a device map{formats}. Everything that could not be
converted is reported with its place. The exit code is 1 if nothing could be."""
GATEWAY: Final = "imported"


class Format(click.Choice):  # type: ignore[type-arg]  # generic from click 8.2 on
    """The name of a format. Where there is none of a name, a driver that cannot be used may be the reason."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """As `click.Choice` does."""
        from gateway.pipeline.plan.plugins import plugin_faults

        try:
            chosen: str = super().convert(value, param, ctx)
        except click.BadParameter as error:
            what = error.message if self.choices else f"found {value!r}, but no driver with formats."
            self.fail(" ".join([what, *(f"{fault}." for fault in plugin_faults())]), param, ctx)
        return chosen


class Importer(NamedTuple):
    """A format, and the driver whose devices it describes."""

    driver: str
    format: ImportFormat

    def read(self, data: bytes, file: str, options: Mapping[str, str | None]) -> Draft:
        """What is in a file. `options`: None for those that were not given. Raises `ConfigError`."""
        given = {name: value for name, value in options.items() if value is not None}
        known = {option.name for option in self.format.options}
        for name in sorted(given.keys() - known):
            takers = [one.format.name for one in importers().values() if name in _names(one.format.options)]
            option = name.replace("_", "-")
            raise ConfigError(
                f"found --{option} with {self.format.name}, expected it with {_listed(takers)} only"
            )
        return self.format.read(data, file, **given)


def importers() -> dict[str, Importer]:
    """Name → format; of two with one name the gateway's own, else the first."""
    from gateway.config.packages import PluginFault
    from gateway.core.plugin import ImportFormat
    from gateway.pipeline.plan.plugins import drivers_with, part_of

    found: dict[str, Importer] = {}
    for kind in drivers_with("import_formats"):
        try:
            formats = part_of(kind, lambda plugin: tuple(plugin.import_formats()))
        except PluginFault as fault:
            formats = (ImportFormat(name=kind, read=_refusing(fault)),)
        for one in formats:
            found.setdefault(one.name, Importer(kind, one))
    return found


def _refusing(fault: Exception) -> Callable[..., Draft]:
    def read(_data: bytes, _file: str) -> Draft:
        raise fault

    return read


def import_command() -> click.Command:
    """The command, with the formats that there are now."""
    found = importers()
    options = _merged(option for importer in found.values() for option in importer.format.options)
    shown = [f"{name} ({one.format.note})" if one.format.note else name for name, one in found.items()]
    return click.Command(
        "import",
        callback=_import,
        params=[
            click.Argument(["kind"], metavar="FORMAT", type=Format(list(found))),
            click.Argument(["file"], type=click.Path()),
            click.Option(
                ["--out"],
                type=click.Path(path_type=Path, file_okay=False),
                metavar="DIR",
                help="Write gateway.yaml or maps/NAME.yaml to this directory. Default: print it.",
            ),
            *options,
        ],
        help=_HELP.format(formats=(shown and f": {_listed(shown)}") or ""),
        short_help="Convert register lists and configurations of other programs.",
    )


def _merged(options: Iterable[click.Option]) -> list[click.Option]:
    """Return one option per name. If several formats define it, its help has the text of each."""
    by_name: dict[str | None, list[click.Option]] = {}
    for option in options:
        by_name.setdefault(option.name, []).append(option)
    merged = []
    for definitions in by_name.values():
        option = copy.copy(definitions[-1])
        option.help = " ".join(dict.fromkeys(filter(None, (each.help for each in definitions)))) or None
        merged.append(option)
    return merged


def _import(kind: str, file: str, out: Path | None, **options: str | None) -> None:

    raise SystemExit(import_file(importers()[kind], file, out, options))


def _names(options: Sequence[click.Option]) -> set[str | None]:
    return {option.name for option in options}


def _listed(words: Sequence[str]) -> str:
    """`a, b or c`."""
    return " or ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))


def import_file(
    importer: Importer, path: Path | str, out: Path | None, options: Mapping[str, str | None]
) -> int:
    """Print the configuration, or write it into `out`; the exit code: 1 where nothing was carried over.

    `options` say of a table what it does not say itself; None for those that were not given.
    """
    from gateway.config.whole_file import TABLE_BYTES_MAX, read_whole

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
    from gateway.config.draft import map_text, site_text
    from gateway.config.files import MAIN_FILE

    files = {
        f"maps/{name}.yaml": map_text(draft, one, driver=driver) for name, one in draft.templates.items()
    }
    if draft.devices:
        files[MAIN_FILE] = site_text(draft, gateway=GATEWAY)
    return files


def faults_of(files: Mapping[str, str]) -> list[str]:
    """What `gateway check` says of the files; empty for what can be run as it is."""
    from tempfile import TemporaryDirectory

    from gateway.config.files import MAIN_FILE
    from gateway.config.load import ConfigErrors, check
    from gateway.config.maps import load_map
    from gateway.pipeline.maps.trial import try_map
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds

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
