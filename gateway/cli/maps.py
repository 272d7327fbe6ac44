"""`gateway maps` and `gateway test-maps`: what there is, what is in it, and whether its cases hold."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from rich.table import Table

from gateway.config.cases import DIRECTORY, case_files
from gateway.config.document_maps import DocumentMaps
from gateway.config.documents import is_document_map
from gateway.config.files import MAIN_FILE
from gateway.config.maps import OWN_DIRECTORY, MapFile, Maps, load_map
from gateway.config.site import TagSpec
from gateway.core.errors import ConfigError, GatewayError
from gateway.pipeline.maps.difference import summary_line
from gateway.pipeline.maps.document_cases import check_document_map
from gateway.pipeline.maps.site_cases import check_site
from gateway.pipeline.maps.trial import Trial, run_cases, try_map, untested
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.console import Console
from gateway.terminal.text import echo

_EXAMPLES: Final = {"document": "from a source", "computed": "computed"}


def print_maps(config: Path) -> None:
    """One line for each map that the configuration in `config` can use."""
    maps = _maps(config)
    table = Table(box=None, pad_edge=False, header_style="bold")
    table.add_column("name", no_wrap=True, min_width=max(map(len, maps.paths), default=0))
    for title in ("tags", "writable", "cases"):
        table.add_column(title, justify="right", no_wrap=True)
    table.add_column("checked", no_wrap=True)
    table.add_column("for")
    faults: list[str] = []
    for path in maps.paths.values():
        try:
            trial = try_map(load_map(path))
        except ConfigError as error:
            faults += str(error).splitlines()
            continue
        tags = trial.device.tags.values()
        about = trial.map.about
        table.add_row(
            trial.map.name,
            str(len(tags)),
            str(sum(tag.point.writable for tag in tags)),
            str(len(trial.map.cases)),
            about.checked,
            f"{about.maker} {about.model}",
        )
    Console().print(table)
    echo("devices: {NAME: {link: LINK, unit: 1, use: MAP}} takes one; `gateway maps MAP` shows it")
    if faults:
        raise ConfigError("\n".join(faults))


def is_device_map(name: str, config: Path) -> bool:
    """Return whether a device map has this name."""
    return name in _maps(config).paths


def print_map(name: str, config: Path) -> None:
    """One map: where it is from, what to know, and its tags."""
    trial = try_map(_named(name, config))
    one = trial.map
    echo(f"{one.name}: {one.about.maker} {one.about.model}")
    echo(f"file     {one.path}")
    for index, source in enumerate(one.about.sources):
        revision = f", {source.revision}" if source.revision else ""
        echo(f"{'sources' if not index else '':8} {source.title}{revision}")
        echo(f"{'':8} {source.address}")
        if source.used_for:
            echo(f"{'':8} for {source.used_for}")
    echo(f"checked  {one.about.checked}; {_case_counts(one)}")
    for index, note in enumerate(one.about.notes):
        echo(f"{'notes' if not index else '':8} {note}")
    echo()
    table = Table(box=None, pad_edge=False, header_style="bold")
    for title in ("tag", "at", "type", "unit", "scale", "write", "meaning"):
        table.add_column(title, no_wrap=title != "meaning")
    for tag, spec in trial.device.tags.items():
        table.add_row(
            tag,
            str(getattr(spec.model, "at", "")),
            _type(spec.model),
            spec.point.unit,
            _scale(getattr(spec.model, "scale", None)),
            _write(spec.model.write),
            _meaning(spec),
        )
    Console().print(table)


def check_cases(names: Sequence[str], config: Path) -> int:
    """Run the cases of the sites, maps and files named, else of all maps and `config`; 1 where one fails."""
    documents = DocumentMaps(config, kinds().maps).paths
    if not names:
        failed = _check_maps((), config) + sum(map(check_document_map, documents.values()))
        return 1 if failed + (check_site(config) if case_files(config) else 0) else 0
    failed = 0
    for name in names:
        path = Path(name)
        if (path / MAIN_FILE).is_file():
            own = sorted((path / OWN_DIRECTORY).glob("*.yaml"))
            failed += _check_maps([str(one) for one in own], path) if own else 0
            failed += sum(map(check_document_map, DocumentMaps(path, ()).paths.values()))
            failed += check_site(path)
        elif path.parent.name == DIRECTORY:
            failed += check_site(path.parent.parent, [path])
        elif name in documents or is_document_map(path):
            failed += check_document_map(documents.get(name, path))
        else:
            failed += _check_maps([name], config)
    return 1 if failed else 0


def _check_maps(names: Sequence[str], config: Path) -> int:
    """How many cases do not hold."""
    maps = _maps(config)
    files = [_named(name, config) for name in names] or [load_map(path) for path in maps.paths.values()]
    failed = 0
    for one in files:
        trial = try_map(one)
        faults = run_cases(trial)
        missing = untested(trial)
        failed += len(faults)
        echo(f"{one.name}: {summary_line(len(one.cases), len(faults))}, {_missing(trial, missing)}")
        for fault in faults:
            echo(f"  {fault}")
    return failed


def _missing(trial: Trial, missing: Sequence[str]) -> str:
    total = len(trial.device.tags)
    if not missing:
        return f"all {total} tags in them"
    more = " …" if len(missing) > 5 else ""
    return f"{total - len(missing)} of {total} tags in them; not {', '.join(missing[:5])}{more}"


def _maps(config: Path) -> Maps:
    return Maps.of_site(config / MAIN_FILE if config.is_dir() else config, kinds().maps)


def _named(name: str, config: Path) -> MapFile:
    if name.endswith(".yaml"):
        return load_map(Path(name))
    maps = _maps(config)
    path = maps.paths.get(name)
    if path is None:
        raise GatewayError(f"no map '{name}'{maps.near(name)}; `gateway maps` lists them")
    return load_map(path)


def _case_counts(one: MapFile) -> str:
    counts = {kind: sum(case.example == kind for case, _ in one.cases) for kind in _EXAMPLES}
    said = [f"{count} {_EXAMPLES[kind]}" for kind, count in counts.items() if count]
    return f"{len(one.cases)} cases: {', '.join(said)}" if said else "no cases"


def _meaning(spec: TagSpec) -> str:
    """What the value is, and what its numbers and bits are."""
    texts = ", ".join(f"{number} {text}" for number, text in (*spec.point.labels, *spec.point.flags))
    return ": ".join(filter(None, (spec.point.description, texts)))


def _type(model: Any) -> str:
    words = [getattr(model, "type_name", "")]
    for key in ("length", "bit", "bits", "byte"):
        value = getattr(model, key, None)
        if value is not None:
            words.append(f"{key} {'-'.join(map(str, value)) if isinstance(value, tuple) else value}")
    order = getattr(model, "order", "ABCD")
    return " ".join(words + ([order] if order != "ABCD" else []))


def _scale(scale: Any) -> str:
    if scale is None:
        return ""
    if hasattr(scale, "numerator"):
        factor = f"{scale.numerator / scale.denominator:g}"
        return factor + (f" {scale.shift / scale.denominator:+g}" if scale.shift else "")
    return f"10^{scale}" if not hasattr(scale, "raw") else "table"


def _write(write: Any) -> str:
    if write is None:
        return ""
    low, high = write.min, write.max
    ends = [f"{end:g}" if end is not None else "" for end in (low, high)]
    return "yes" if low is None and high is None else " to ".join(ends).strip()
