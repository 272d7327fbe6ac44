"""`gateway import FORMAT FILE`: converts a file from another program. Drivers supply the formats."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from gateway.core.errors import ConfigError, GatewayError
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.cli.import_into import IntoOptions
    from gateway.config.draft import Draft
    from gateway.core.plugin import ImportFormat

_HELP: Final = (
    "Convert FILE to a configuration or a device map{formats}. Everything that could not be converted is "
    "reported with its position. The exit code is 1 if nothing could be converted."
)
GATEWAY: Final = "imported"
SIGNALS: Final = "signals"  # the only format that belongs to no driver, and that edits `expose`
_INTO: Final = "into__"  # separates the parameters of `--into` from those of the formats


class FormatChoice(click.Choice):  # type: ignore[type-arg]  # generic since click 8.2
    """The choice of import format.

    For an unknown name, the error also lists unusable drivers as a possible cause.
    """

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Validate the name like `click.Choice`, adding any driver errors to the message."""
        from gateway.pipeline.plan.plugins import plugin_errors

        try:
            chosen: str = super().convert(value, param, ctx)
        except click.BadParameter as error:
            has_drivers = list(self.choices) != [SIGNALS]
            message = (
                error.message if has_drivers else f"found {value!r}, but no driver provides import formats."
            )
            self.fail(
                " ".join([message, *(f"{plugin_error}." for plugin_error in plugin_errors())]), param, ctx
            )
        return chosen


class Importer(NamedTuple):
    """An import format, and the driver whose devices it describes."""

    driver: str
    format: ImportFormat

    def read(self, data: bytes, file: str, options: Mapping[str, str | None]) -> Draft:
        """Parse a file into a draft. Options that were not given are None. Raises `ConfigError`."""
        from gateway.config.imports.native import select_native_types
        from gateway.pipeline.plan.kinds import kinds

        given_options = {name: value for name, value in options.items() if value is not None}
        supported = {option.name for option in self.format.options}
        for name in sorted(given_options.keys() - supported):
            supporting_formats = [
                importer.format.name
                for importer in importers().values()
                if name in _names(importer.format.options)
            ]
            option = name.replace("_", "-")
            raise ConfigError(
                f"found --{option} with {self.format.name}, expected it only "
                f"with {_format_names(supporting_formats or [SIGNALS])}"
            )
        draft = self.format.read(data, file, **given_options)
        if self.driver in (drivers := kinds().drivers):
            select_native_types(draft, drivers[self.driver].tag)
        return draft


def importers() -> dict[str, Importer]:
    """Return the importers by format name. If names conflict, a built-in driver wins, otherwise the first."""
    from gateway.config.plugins.packages import PluginError
    from gateway.core.plugin import ImportFormat
    from gateway.pipeline.plan.plugins import drivers_with, load_driver_part

    by_name: dict[str, Importer] = {}
    for kind in drivers_with("import_formats"):
        try:
            formats = load_driver_part(kind, lambda plugin: tuple(plugin.import_formats()))
        except PluginError as error:
            formats = (ImportFormat(name=kind, read=_failing_reader(error)),)
        for import_format in formats:
            by_name.setdefault(import_format.name, Importer(kind, import_format))
    return by_name


def _failing_reader(error: Exception) -> Callable[..., Draft]:
    def read(_data: bytes, _file: str) -> Draft:
        raise error

    return read


def import_command() -> click.Command:
    """Build the `gateway import` command with the formats of the installed drivers."""
    by_name = importers()
    octets = click.Option(
        ["--octets"],
        type=click.Choice(["high-first", "low-first"]),
        help="signals: the order of the octets in addresses such as 10.2.31.",
    )
    options = _merge_options(
        [octets, *(option for item in by_name.values() for option in item.format.options)]
    )
    labels = [
        f"{name} ({importer.format.note})" if importer.format.note else name
        for name, importer in by_name.items()
    ]
    if SIGNALS not in by_name:  # a plug-in may have this name already
        labels.append(f"{SIGNALS} (a table of tags and their served addresses, with --into)")
    return click.Command(
        "import",
        callback=_import,
        params=[
            click.Argument(
                ["kind"], metavar="FORMAT", type=FormatChoice(list(dict.fromkeys([*by_name, SIGNALS])))
            ),
            click.Argument(["file"], type=click.Path()),
            click.Option(
                ["--out"],
                type=click.Path(path_type=Path, file_okay=False),
                metavar="DIR",
                help="Write gateway.yaml or maps/NAME.yaml to this directory. Default: print it.",
            ),
            *_into_options({flag for option in options for flag in option.opts}),
            *options,
        ],
        help=_HELP.format(formats=(labels and f": {_format_names(labels)}") or ""),
        short_help="Import register lists and foreign configurations.",
    )


def _into_options(taken: set[str]) -> list[click.Option]:
    """Return the options for `IntoOptions`. If a plug-in has taken `--keep`, this one is `--site-keep`."""

    def option(flag: str, field: str, text: str, **settings: Any) -> click.Option:
        flag = f"--site-{flag}" if f"--{flag}" in taken else f"--{flag}"
        return click.Option([flag, _INTO + field], help=text, **settings)

    patterns = {"metavar": "PATTERN", "multiple": True}
    return [
        option(
            "into",
            "directory",
            "Add to this site, or update an earlier import in it. Your edits are kept.",
            metavar="DIR",
            type=click.Path(path_type=Path, file_okay=False, exists=True),
        ),
        option("as", "name", "The import to update or add. Default: named after FILE.", metavar="NAME"),
        option("keep", "keep", "Resolve the matching conflicts with the site's side.", **patterns),
        option("accept", "accept", "Resolve the matching conflicts with the import's side.", **patterns),
        option("confirm-outputs", "confirm_outputs", "Allow a change of what these tags write.", **patterns),
        option("dry-run", "is_dry_run", "Only show the difference.", is_flag=True),
        option("yes", "is_confirmed", "Write the difference without asking.", is_flag=True),
        option(
            "state",
            "state",
            "The site's state directory. Default: $STATE_DIRECTORY, ./state or the service's.",
            metavar="DIR",
            type=click.Path(path_type=Path, file_okay=False),
        ),
    ]


def _merge_options(options: Iterable[click.Option]) -> list[click.Option]:
    """Return one option per name. If several formats define it, their help texts are joined."""
    by_name: dict[str | None, list[click.Option]] = {}
    for option in options:
        by_name.setdefault(option.name, []).append(option)
    merged = []
    for definitions in by_name.values():
        option = copy.copy(definitions[-1])
        option.help = (
            " ".join(dict.fromkeys(filter(None, (definition.help for definition in definitions)))) or None
        )
        merged.append(option)
    return merged


def _import(kind: str, file: str, out: Path | None, **options: Any) -> None:
    settings = {
        name.removeprefix(_INTO): options.pop(name) for name in list(options) if name.startswith(_INTO)
    }
    into = None
    if settings["directory"] is not None:
        from gateway.cli.import_into import IntoOptions

        if out is not None:
            raise click.UsageError("found --out and --into, expected only one of them")
        into = IntoOptions(**settings)
    elif any(settings.values()):
        raise click.UsageError(
            "--as, --keep, --accept, --confirm-outputs, --dry-run, --yes and --state need --into DIR"
        )
    if (importer := importers().get(kind)) is None:
        from gateway.cli.import_signals import import_signals

        raise SystemExit(import_signals(Path(file), options, into))
    raise SystemExit(import_file(importer, file, out, options, into))


def _names(options: Sequence[click.Option]) -> set[str | None]:
    return {option.name for option in options}


def _format_names(names: Sequence[str]) -> str:
    """Format names as `a, b or c`."""
    return " or ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def import_file(
    importer: Importer,
    path: Path | str,
    out: Path | None,
    options: Mapping[str, str | None],
    into: IntoOptions | None = None,
) -> int:
    """Convert a file, and print the result, write it to `out` or merge it into a site.

    Return the exit code: 1 if no tag was imported, or the merge was not confirmed.

    `options` supply what the file itself does not specify. Options that were not given are None.
    """
    from gateway.config.imports.record import Origin, identities_of, record_file, record_names, record_text
    from gateway.config.parsing.bounded_read import TABLE_BYTES_MAX, read_bounded
    from gateway.pipeline.plan.kinds import kinds

    try:
        data = b"" if importer.format.asks_device else read_bounded(Path(path), TABLE_BYTES_MAX)
    except OSError as error:
        raise GatewayError(f"{path}: {error.strerror or error}") from error
    draft = importer.read(data, str(path), options)
    for remark in draft.remarks:
        echo(remark, err=True)
    if not draft.tag_count:
        echo(f"{path}: no tags could be imported", err=True)
        return 1
    files = render_files(draft, driver=importer.driver)
    source = str(path) if importer.format.asks_device else Path(path).name
    origin = Origin.of(importer.format.name, source, options)
    if into is not None:
        from gateway.cli.import_into import SiteImport

        # The merge validates the site, but not the maps that it does not use.
        check_errors = validate_files({} if draft.devices else files)
        _report(draft, check_errors, "read")
        return SiteImport(into, origin, importer.driver).run(files)
    check_errors = validate_files(files)
    if out is None:
        click.echo("\n".join(f"# {name}\n{text}" if len(files) > 1 else text for name, text in files.items()))
    else:
        record = record_file(origin.new_name(record_names(out)))
        write({**files, record: record_text(origin, files, identities_of(draft), kinds())}, out)
    _report(draft, check_errors, "imported")
    return 0


def _report(draft: Draft, check_errors: Sequence[str], verb: str) -> None:
    for check_error in check_errors:
        echo(f"{check_error} (needs manual correction)", err=True)
    for line in draft.proposal:
        echo(line, err=True)
    echo(f"{verb}: {_summary(draft, len(check_errors))}", err=True)


def render_files(draft: Draft, *, driver: str) -> dict[str, str]:
    """Render a draft's files, as a mapping of relative file name → text."""
    from gateway.config.draft import map_text, site_text
    from gateway.config.files import MAIN_FILE

    files = {
        f"maps/{name}.yaml": map_text(draft, template, driver=driver)
        for name, template in draft.templates.items()
    }
    if draft.devices:
        files[MAIN_FILE] = site_text(draft, gateway=GATEWAY)
    return files


def validate_files(files: Mapping[str, str]) -> list[str]:
    """Return the errors that `gateway check` reports for the files, or an empty list if they are valid."""
    from tempfile import TemporaryDirectory

    from gateway.config.files import MAIN_FILE
    from gateway.config.load import ConfigErrors, check
    from gateway.config.mapfiles.maps import load_map
    from gateway.pipeline.maps.device_cases import compile_test_map
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds

    messages: list[str] = []
    with TemporaryDirectory(prefix="gateway-import-") as temp_dir:
        directory = Path(temp_dir)
        write(files, directory)
        for name in files:
            try:
                if name != MAIN_FILE:
                    compile_test_map(load_map(directory / name))
                    continue
                report = check(directory, kinds())
                messages += map(str, report.errors)
                if report.site is not None:
                    compile_site(report.site)
            except ConfigErrors as errors:
                messages += map(str, errors.errors)
            except ConfigError as error:
                messages += str(error).splitlines()
        return [line.replace(f"{temp_dir}/", "") for line in messages]


def write(files: Mapping[str, str], out: Path) -> None:
    """Write the files to `out`.

    If any of them already exists, raise `GatewayError` without writing anything.
    """
    for name in files:
        if (out / name).exists():
            raise GatewayError(
                f"{out / name}: already exists; choose another directory with --out, "
                f"or add to this one with --into {out}"
            )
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
    parts = [f"{count} {noun if count != 1 else noun[:-1]}" for noun, count in counts.items() if count]
    guesses = [f"{kind} of {count} tag{'s' * (count != 1)}" for kind, count in draft.guesses.most_common()]
    return ", ".join(parts) + (f"; guessed: {', '.join(guesses)}" if guesses else "")
