"""`gateway validate [KIND] FILE…`: validates protocol files against the rules of their standard."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import click

from gateway.core.formatting import first_few
from gateway.core.validation import Finding, Validate, Verdict
from gateway.terminal.json_output import emit, fields_of, json_callback
from gateway.terminal.text import echo

EXIT_INVALID: Final = 78  # same exit code as `gateway check`
FINDINGS_SHOWN: Final = 200  # per file; a file of the wrong kind would produce countless findings
PROFILES_SHOWN: Final = 3  # in the last line
START_BYTES: Final = 4096  # bytes used to detect a file's kind
_STDIN: Final = "-"


def validate_command() -> click.Command:
    """Build the `gateway validate` command for the drivers that can validate files."""
    from gateway.pipeline.plan.plugins import drivers_with

    kinds = drivers_with("validate")
    return click.Command(
        "validate",
        callback=json_callback(_validate),
        params=[
            click.Argument(["words"], nargs=-1, required=True, metavar="[KIND] FILE..."),
            click.Option(
                ["--package", "packages"],
                multiple=True,
                type=click.Path(exists=True, path_type=Path),
                metavar="PATH",
                help="Custom definitions, such as a package of profiles (.tgz). Can be repeated.",
            ),
            click.Option(
                ["--profile", "profiles"],
                multiple=True,
                metavar="URL",
                help="A profile that each resource of its type must conform to. Can be repeated.",
            ),
            click.Option(["--json", "as_json"], is_flag=True, help="Print JSON."),
        ],
        help="Validate protocol files or messages, reporting each error with its line and field "
        f"path.\n\nKIND is {' or '.join(kinds) or 'a driver that can validate files'}, and is needed "
        "only if it cannot be detected from the file. FILE can be - for standard input. The exit code is 78 "
        "if there are errors. The output quotes file contents, which may include personal data.",
        short_help="Validate protocol files or messages.",
    )


def _validate(words: Sequence[str], packages: Sequence[Path], profiles: Sequence[str]) -> None:
    from gateway.pipeline.plan.plugins import drivers_with, load_driver_part

    kinds = drivers_with("validate")
    kind, files = (words[0], words[1:]) if words[0] in kinds else ("", words)
    if not files:
        raise click.UsageError(f"found no file after {kind}, expected FILE")
    if not kind and len(files) > 1 and files[0] != _STDIN and not Path(files[0]).exists():
        raise click.UsageError(f"found {files[0]!r}, expected a file, or one of {', '.join(kinds)}")
    custom_validators: dict[str, Validate] = {}  # by file kind

    def validator_of(file_kind: str) -> Validate | None:
        if not packages and not profiles:
            return load_driver_part(file_kind, lambda plugin: plugin.validate())
        if file_kind not in custom_validators:
            try:
                custom_validators[file_kind], problems = load_driver_part(
                    file_kind, lambda plugin: plugin.validate_by
                )(packages, profiles)
            except ValueError as error:
                raise click.UsageError(f"{file_kind}: {error}") from None
            for problem in problems:
                echo(problem, err=True)
        return custom_validators[file_kind]

    invalid = [name for name in files if not _validate_file(name, [kind] if kind else kinds, validator_of)]
    raise SystemExit(EXIT_INVALID if invalid else 0)


def _detect_kind(kinds: Sequence[str], data: bytes) -> str | None:
    """Return the only candidate kind, or the first that recognises the data, or None."""
    from gateway.pipeline.plan.plugins import load_driver_part

    start = data[:START_BYTES]
    matching = (
        kinds
        if len(kinds) == 1
        else [kind for kind in kinds if load_driver_part(kind, lambda plugin: plugin.recognises(start))]
    )
    return matching[0] if matching else None


def _validate_file(name: str, kinds: Sequence[str], validator_of: Callable[[str], Validate | None]) -> bool:
    """Validate a file, print the findings, and return whether it has no errors.

    `kinds` are the candidate kinds.
    """
    try:
        data = sys.stdin.buffer.read() if name == _STDIN else _read(Path(name))
    except OSError as error:
        return _report_unchecked(name, f"cannot read the file: {error.strerror or error}")
    kind = _detect_kind(kinds, data)
    validate = validator_of(kind) if kind is not None else None
    if validate is None:
        expected = f"one of {', '.join(kinds)} before the file names"
        if name.endswith((".yaml", ".yml")):
            expected += f"; for a configuration, run: gateway check {shlex.quote(name)}"
        return _report_unchecked(name, f"cannot detect the kind of file, expected {expected}")
    verdict = validate(data)
    errors = sum(not finding.is_warning for finding in verdict.findings)
    record = {"file": name, "ok": not errors, "kind": kind, "errors": errors, "summary": verdict.summary}
    if verdict.unchecked_profiles:
        record["unchecked_profiles"] = list(verdict.unchecked_profiles)
    emit(
        {**record, "findings": [fields_of(finding) for finding in verdict.findings]},
        *_lines("standard input" if name == _STDIN else name, verdict),
    )
    return not errors


def _report_unchecked(name: str, reason: str) -> bool:
    emit({"file": name, "ok": False, "error": reason}, f"{name}: {reason}")
    return False


def _read(path: Path) -> bytes:
    from gateway.config.parsing.bounded_read import TABLE_BYTES_MAX, read_bounded

    return read_bounded(path, TABLE_BYTES_MAX)


def _lines(name: str, verdict: Verdict) -> Iterator[str]:
    findings = verdict.findings
    errors_first = sorted(range(len(findings)), key=lambda index: findings[index].is_warning)
    for index in sorted(errors_first[:FINDINGS_SHOWN]):
        yield f"{name}:{_format_finding(findings[index])}"
    if len(findings) > FINDINGS_SHOWN:
        yield f"{name}: and {len(findings) - FINDINGS_SHOWN} more"
    errors = sum(not finding.is_warning for finding in findings)
    error_text = "no errors" if not errors else "1 error" if errors == 1 else f"{errors} errors"
    if profiles := verdict.unchecked_profiles:
        error_text += f", but not checked against {first_few(profiles, PROFILES_SHOWN)}"
    yield f"{name}: {error_text}: {verdict.summary}"


def _format_finding(finding: Finding) -> str:
    line = f"{finding.line}: " if finding.line else " "
    field_path = f"{finding.place}: " if finding.place else ""
    if finding.not_checked:
        return f"{line}{field_path}not checked: {finding.found}, because {finding.expected}"
    notes = f" ({finding.rule})" if finding.rule not in finding.found else ""
    notes += " (warning)" if finding.is_warning else ""
    return f"{line}{field_path}found {finding.found}, expected {finding.expected}{notes}"
