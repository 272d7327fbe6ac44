"""`gateway validate [KIND] FILE…`: what is wrong with files of a protocol, by the rules of its standard."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import click

from gateway.core.validation import Finding, Validate, Verdict
from gateway.terminal.text import echo

FAULTY: Final = 78  # as of `gateway check`
FINDINGS_SHOWN: Final = 200  # of one file: what is no file of this kind at all has no end of them
START_BYTES: Final = 4096  # of a file, to recognise it by
_STDIN: Final = "-"


def validate_command() -> click.Command:
    """The command, with the drivers that can judge files."""
    from gateway.pipeline.plan.plugins import drivers_with

    kinds = drivers_with("validate")
    return click.Command(
        "validate",
        callback=_validate,
        params=[
            click.Argument(["words"], nargs=-1, required=True, metavar="[KIND] FILE..."),
            click.Option(
                ["--package", "packages"],
                multiple=True,
                type=click.Path(exists=True, path_type=Path),
                metavar="PATH",
                help="Your own definitions, such as a package of profiles (.tgz). Can be given again.",
            ),
            click.Option(
                ["--profile", "profiles"],
                multiple=True,
                metavar="URL",
                help="A profile that each resource of its type has to follow. Can be given again.",
            ),
        ],
        help=f"""Report what is wrong in files or messages of a protocol, with line and place.

KIND is {" or ".join(kinds) or "a driver that can judge files"}, and needed only where the file does not
show it. FILE can be - for the standard input. The exit code is 78 if there are errors. What the files contain
is shown: it can be personal data.""",
        short_help="Report what is wrong in messages of a protocol.",
    )


def _validate(words: Sequence[str], packages: Sequence[Path], profiles: Sequence[str]) -> None:
    from gateway.pipeline.plan.plugins import drivers_with, part_of

    kinds = drivers_with("validate")
    kind, files = (words[0], words[1:]) if words[0] in kinds else ("", words)
    if not files:
        raise click.UsageError(f"found no file behind {kind}, expected FILE")
    if not kind and len(files) > 1 and files[0] != _STDIN and not Path(files[0]).exists():
        raise click.UsageError(f"found {files[0]!r}, expected a file, or one of {', '.join(kinds)}")
    own: dict[str, Validate] = {}  # by the kind of the files

    def validator_of(found: str) -> Validate | None:
        if not packages and not profiles:
            return part_of(found, lambda plugin: plugin.validate())
        if found not in own:
            try:
                own[found], problems = part_of(found, lambda plugin: plugin.validate_by)(packages, profiles)
            except ValueError as error:
                raise click.UsageError(f"{found}: {error}") from None
            for problem in problems:
                echo(problem, err=True)
        return own[found]

    faulty = [name for name in files if not _judge(name, [kind] if kind else kinds, validator_of)]
    raise SystemExit(FAULTY if faulty else 0)


def _kind_of(kinds: Sequence[str], data: bytes) -> str | None:
    """The only kind there is, or the one that recognises it."""
    from gateway.pipeline.plan.plugins import part_of

    start = data[:START_BYTES]
    found = (
        kinds if len(kinds) == 1 else [one for one in kinds if part_of(one, lambda it: it.recognises(start))]
    )
    return found[0] if found else None


def _judge(name: str, kinds: Sequence[str], validator_of: Callable[[str], Validate | None]) -> bool:
    """Print what there is to say of a file; whether it has no errors. `kinds`: what it can be."""
    try:
        data = sys.stdin.buffer.read() if name == _STDIN else _read(Path(name))
    except OSError as error:
        echo(f"{name}: cannot be read: {error.strerror or error}")
        return False
    kind = _kind_of(kinds, data)
    validate = validator_of(kind) if kind is not None else None
    if validate is None:
        echo(f"{name}: does not show what it is, expected one of {', '.join(kinds)} in front of the files")
        return False
    verdict = validate(data)
    for line in _lines("standard input" if name == _STDIN else name, verdict):
        echo(line)
    return all(one.is_warning for one in verdict.findings)


def _read(path: Path) -> bytes:
    from gateway.config.whole_file import TABLE_BYTES_MAX, read_whole

    return read_whole(path, TABLE_BYTES_MAX)


def _lines(name: str, verdict: Verdict) -> Iterator[str]:
    findings = verdict.findings
    for one in findings[:FINDINGS_SHOWN]:
        yield f"{name}:{_told(one)}"
    if len(findings) > FINDINGS_SHOWN:
        yield f"{name}: and {len(findings) - FINDINGS_SHOWN} more"
    errors = sum(not one.is_warning for one in findings)
    said = "no errors" if not errors else "1 error" if errors == 1 else f"{errors} errors"
    yield f"{name}: {said}: {verdict.summary}"


def _told(one: Finding) -> str:
    line = f"{one.line}: " if one.line else " "
    place = f"{one.place}: " if one.place else ""
    if one.not_checked:
        return f"{line}{place}not checked: {one.found}, because {one.expected}"
    notes = f" ({one.rule})" if one.rule not in one.found else ""
    notes += " (warning)" if one.is_warning else ""
    return f"{line}{place}found {one.found}, expected {one.expected}{notes}"
