"""`gateway journal dump|stat|documents|replay` on the command line."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.features.documents.cli import replay


@click.group(short_help="Show what a journal contains.", commands={"replay": replay})
def journal() -> None:
    """Show what the journal of a stopped or running gateway contains; send documents in it again."""


@journal.command("dump", short_help="Print every record of a journal as a line of JSON.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--device", help="Only records of this device.")
@click.option("--after", metavar="EPOCH/NUMBER", default="0/0", help="Only records after this one.")
def journal_dump(directory: Path, device: str | None, after: str) -> None:
    """Print every record of the journal in DIR (a state directory) as a line of JSON; exit 1 if damaged."""
    from gateway.cli.journal_report import dump

    raise SystemExit(dump(directory, device=device, after=_position(after)))


@journal.command("stat", short_help="Show sizes and times, and how far each rule is.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--verify", "is_verified", is_flag=True, help="Read every record, and show epochs.")
def journal_stat(directory: Path, is_verified: bool) -> None:  # noqa: FBT001 - click hands flags over as they are
    """Show what the journal in DIR (a state directory) contains; exit 1 if it is damaged."""
    from gateway.cli.journal_report import stat

    raise SystemExit(stat(directory, is_verified=is_verified))


@journal.command("documents", short_help="Print every document of a journal, without its contents.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--after", metavar="EPOCH/NUMBER", default="0/0", help="Only documents after this one.")
def journal_documents(directory: Path, after: str) -> None:
    """Print each document in DIR (a state directory) as a line of JSON: what it is and which destinations it
    waits for, without its contents; exit 1 if damaged."""
    from gateway.cli.journal_report import documents

    raise SystemExit(documents(directory, after=_position(after)))


def _position(text: str) -> tuple[int, int]:
    epoch, slash, number = text.partition("/")
    if not (epoch.isdecimal() and number.isdecimal() and slash):
        raise click.BadParameter(f"found {text!r}, expected EPOCH/NUMBER, for example 1700000000/41")
    return int(epoch), int(number)
