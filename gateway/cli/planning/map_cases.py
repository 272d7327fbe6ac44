"""`gateway test-maps`: runs the test cases of maps and configurations, and prints the differences."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from gateway.cli.planning.maps import CONFIG_OPTION, available_maps, load_named
from gateway.core.errors import ConfigError
from gateway.core.formatting import format_count
from gateway.terminal.hooks import collect
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.parameters import configuration, plugins_option
from gateway.terminal.text import echo, strip_control_characters

if TYPE_CHECKING:
    from gateway.pipeline.maps.device_cases import CompiledTestMap
    from gateway.pipeline.maps.difference import CaseResults


@click.command("test-maps", short_help="Run the test cases of maps and configurations.")
@click.argument("names", metavar="[DIR|NAME|FILE.yaml]...", nargs=-1)
@CONFIG_OPTION
@json_option
@plugins_option
def test_maps(names: tuple[str, ...], config: Path | None) -> None:
    """Run the test cases of maps and configurations.

    Each argument is a configuration (tested without devices and brokers), a map, or a single file. Default:
    all maps, and the configuration in this directory. The exit code is 1 if a case fails.
    """
    raise SystemExit(check_cases(names, configuration(config)))


def check_cases(names: Sequence[str], config: Path) -> int:
    """Run the cases of the named sites, maps and files, by default all maps and `config`.

    Return 1 if any fails.
    """
    from gateway.config.files import MAIN_FILE
    from gateway.config.mapfiles.cases import DIRECTORY, case_files
    from gateway.config.mapfiles.document_maps import DocumentMaps
    from gateway.config.mapfiles.documents import is_document_map
    from gateway.config.mapfiles.maps import SITE_MAPS_DIRECTORY
    from gateway.config.parsing.denials import checked_glob
    from gateway.pipeline.plan.kinds import kinds

    documents = DocumentMaps(config, kinds().maps).paths
    if not names:
        failed = _check_maps((), config) + sum(map(check_document_map, documents.values()))
        return 1 if failed + (_check_site(config) if case_files(config) else 0) else 0
    failed = 0
    for name in names:
        path = Path(name)
        if (path / MAIN_FILE).is_file():
            site_maps = checked_glob(path / SITE_MAPS_DIRECTORY, "*.yaml", ConfigError)
            failed += _check_maps([str(map_path) for map_path in site_maps], path) if site_maps else 0
            failed += sum(map(check_document_map, DocumentMaps(path, ()).paths.values()))
            failed += _check_site(path)
        elif path.parent.name == DIRECTORY:
            failed += _check_site(path.parent.parent, [path])
        elif name in documents or is_document_map(path):
            failed += check_document_map(documents.get(name, path))
        else:
            failed += _check_maps([name], config)
    return 1 if failed else 0


def _check_maps(names: Sequence[str], config: Path) -> int:
    """Run and print the cases of the named device maps, by default all. Return how many fail."""
    from gateway.config.mapfiles.maps import load_map
    from gateway.pipeline.maps.device_cases import compile_test_map, run_cases, untested_tags

    maps = available_maps(config)
    files = [load_named(name, config) for name in names] or [load_map(path) for path in maps.paths.values()]
    failed = 0
    for map_file in files:
        compiled_map = compile_test_map(map_file)
        failures = run_cases(compiled_map)
        missing = untested_tags(compiled_map)
        failed += len(failures)
        emit(
            {
                "kind": "device_map",
                "name": map_file.name,
                "cases": len(map_file.cases),
                "failed": len(failures),
                "failures": [{"message": str(failure)} for failure in failures],
                "tags": len(compiled_map.device.tags),
                "untested": missing,
            },
            f"{map_file.name}: {_summary(len(map_file.cases), len(failures))}, "
            f"{_describe_coverage(compiled_map, missing)}",
            *(f"  {failure}" for failure in failures),
        )
    return failed


def _describe_coverage(compiled_map: CompiledTestMap, missing: Sequence[str]) -> str:
    total = len(compiled_map.device.tags)
    if not missing:
        return f"all {total} tags covered"
    more = " …" if len(missing) > 5 else ""
    return f"{total - len(missing)} of {total} tags covered; missing {', '.join(missing[:5])}{more}"


def check_document_map(path: Path) -> int:
    """Run and print the cases of a document map. Return how many fail. Raises `ConfigError`."""
    from gateway.pipeline.maps.document_cases import run_document_cases

    results = run_document_cases(path)
    _print_results(results)
    return len(results.failed)


def _check_site(directory: Path, files: Iterable[Path] = ()) -> int:
    from gateway.pipeline.maps.site_cases import run_site_cases

    failed = 0

    def report(results: CaseResults) -> None:
        nonlocal failed
        failed += len(results.failed)
        _print_results(results)

    summary = run_site_cases(
        directory,
        files,
        report,
        lambda site: next(iter(collect(lambda hooks: hooks.edit_case_runners(site))), None),
    )
    record = {"kind": "site", "name": directory, "failed": failed, "summary": str(summary)}
    emit(record, f"{directory}: {summary}")
    return failed


def _print_results(results: CaseResults) -> None:
    """Print each failed case as a diff: - is expected, + is actual."""
    if is_json():
        failures = [
            {"name": case.name, "position": str(case.position), "differences": case.differences}
            for case in results.failed
        ]
        counts = {"cases": results.total, "failed": len(failures)}
        emit({"kind": "cases", "name": results.title, **counts, "failures": failures})
        return
    echo(f"{results.title}: {_summary(results.total, len(results.failed))}")
    for case in results.failed:
        echo(f"  {case.position}: {case.name}")
        heading = None
        for difference in case.differences:
            if difference.about != heading:
                heading = difference.about
                echo(f"    {heading}")
            for sign, text, colour in (("-", difference.expected, "red"), ("+", difference.found, "green")):
                if text is not None:
                    click.echo("      " + click.style(f"{sign} {strip_control_characters(text)}", fg=colour))


def _summary(total: int, failed: int) -> str:
    return f"{format_count(total, 'case')}, {failed or 'none'} failed"
