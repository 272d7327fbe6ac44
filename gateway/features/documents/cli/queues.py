"""`gateway documents`: what passes through, what waits and why, and what people do about it."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar
from urllib.parse import quote

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.core.figures import duration, size
from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, Command, state_option
from gateway.terminal.text import echo, table, write_out

if TYPE_CHECKING:
    from gateway.features.documents.api import (
        DocumentQueueView,
        DocumentSourceView,
        DocumentView,
        OutcomeView,
    )

Texts = tuple[str, ...]

_STATE: Final = state_option("directory")
_WHY: Final = click.option("--why", default="", help="The reason, in a few words.")
_TO: Final = click.argument("destination", metavar="DESTINATION")
_IDS: Final = click.argument("ids", metavar="[ID]...", nargs=-1)
T = TypeVar("T", bound=msgspec.Struct)

_MISSING: Final = "this gateway serves no documents: see `documents` in its configuration, and its log"


def _person(command: Command) -> Command:
    for option in (_STATE, BY_OPTION, _WHY):
        command = option(command)
    return command


def _query(command: Command) -> Command:
    """Which documents."""
    for option in (
        click.option(
            "--where", multiple=True, metavar="PLACE=TEXT", help="Text at a place of the document: PID-3=4711"
        ),
        click.option("--label", multiple=True, metavar="TEXT", help="Label in the list: 'ADT^A01*'"),
        click.option("--source", multiple=True, metavar="NAME", help="Its source."),
        click.option("--type", multiple=True, metavar="TYPE", help="Its type, such as json."),
        click.option("--to", metavar="TIME", help="Accepted before this time."),
        click.option("--from", metavar="TIME", help="Accepted since: -2h, 2026-05-01, 2026-05-01T12:00 …"),
    ):
        command = option(command)
    return command


@click.group(short_help="Show documents and their queues; hold, release, send again.")
def documents() -> None:
    """Show the documents of a running gateway and their queues; hold queues, send documents again.

    Only `show` prints the content of documents. In TEXT, `*` is any text, and `!` in front excludes.
    """


@documents.command(short_help="Show sources and queues, and why one stands still.")
@JSON_OPTION
@_STATE
def status(as_json: bool, directory: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """Show where documents come from and what waits for each destination, since when, and why."""
    write_out("\n".join(queues(directory, as_json=as_json)))


@documents.command("list", short_help="List documents and their results.")
@_query
@click.option("--for", "destination", metavar="DESTINATION", help="Only documents for this destination.")
@click.option(
    "--outcome",
    type=click.Choice(["waiting", "delivered", "refused", "deleted"]),
    help="Only documents with this result, at any destination or at that of --for.",
)
@click.option(
    "--limit",
    type=click.IntRange(1, 10_000),
    default=100,
    show_default=True,
    help="How many, the newest ones.",
)
@JSON_OPTION
@_STATE
def list_(as_json: bool, directory: Path | None, destination: str | None, **query: Any) -> None:  # noqa: FBT001
    """List documents without their contents, oldest first: what each one is, and its result."""
    write_out("\n".join(listed(directory, {**query, "for": destination}, as_json=as_json)))


@documents.command(short_help="Print one document, for those who may look at it.")
@click.argument("id_", metavar="ID")
@_person
def show(id_: str, why: str, by: str, directory: Path | None) -> None:
    """Print the document with this ID as it came, on a terminal as text: `> FILE` saves it.

    `documents: readers` in the configuration says who may. The audit says who did.
    """
    found = content(directory, {"id": id_, "by": by, "why": why})
    if sys.stdout.isatty():
        echo(as_text(found))
    else:
        sys.stdout.buffer.write(found)


@documents.command(short_help="Show who did what with documents, and when.")
@_IDS
@click.option("--from", "begin", metavar="TIME", help="Since: -2h, 2026-05-01, 2026-05-01T12:00 …")
@click.option("--to", "end", metavar="TIME", help="Before this time.")
@click.option(
    "--limit", type=click.IntRange(1), default=100, show_default=True, help="How many, the newest ones."
)
@JSON_OPTION
@_STATE
def log(
    ids: Texts,
    begin: str | None,
    end: str | None,
    limit: int,
    as_json: bool,  # noqa: FBT001 - as click hands it over
    directory: Path | None,
) -> None:
    """Show the audit, of documents with these IDs or of all: what came in and went out, and what people did.

    It reads the files in the state directory, and needs no running gateway.
    """
    from gateway.features.documents.cli.log import log_lines

    write_out("\n".join(log_lines(directory, ids, begin=begin, end=end, limit=limit, as_json=as_json)))


@documents.command(short_help="Send nothing to a destination until it is released.")
@_TO
@_person
def hold(destination: str, **person: Any) -> None:
    """Send nothing to DESTINATION until `gateway documents release`; its documents wait."""
    _ask("hold", destination, person)


@documents.command(short_help="End a hold, or try again at once.")
@_TO
@_person
def release(destination: str, **person: Any) -> None:
    """Send the waiting documents to DESTINATION: ends a hold, or the pause between two attempts."""
    _ask("release", destination, person)


@documents.command(short_help="Set the next document aside, so that the others are sent.")
@_TO
@_person
def skip(destination: str, **person: Any) -> None:
    """Set the next document for DESTINATION aside, as if it had been refused, so that the others are sent.

    `gateway documents retry` sends it again, `gateway documents delete` removes it for good.
    """
    _ask("aside", destination, person)


@documents.command(short_help="Send refused documents again.")
@_TO
@_IDS
@_person
def retry(destination: str, ids: Texts, **person: Any) -> None:
    """Send documents again that DESTINATION refused or that were set aside: those with these IDs, or all."""
    _ask("retry", destination, person, id=ids)


@documents.command(short_help="Send any documents again, also delivered ones.")
@_TO
@_IDS
@_query
@_person
def replay(destination: str, ids: Texts, why: str, by: str, directory: Path | None, **query: Any) -> None:
    """Send documents to DESTINATION again, in their order: those with these IDs, or those that match, such
    as `--from 2026-05-01T08:00 --to 2026-05-01T12:00`. To see them first, use `gateway documents list`."""
    if not ids and not any(query.values()):
        raise click.UsageError("found no ID and no --from, --to …, expected which documents to send again")
    _ask("replay", destination, {"why": why, "by": by, "directory": directory}, id=ids, **query)


@documents.command(short_help="Remove refused documents for good.")
@_TO
@_IDS
@click.option("--all", "is_all", is_flag=True, help="All refused documents.")
@_person
def delete(destination: str, ids: Texts, is_all: bool, **person: Any) -> None:  # noqa: FBT001 - as above
    """Remove documents that DESTINATION refused or that were set aside. Other destinations still get them."""
    if bool(ids) == is_all:
        raise click.UsageError("expected IDs, or --all")
    _ask("delete", destination, person, id=ids)


@documents.command(short_help="Remove the queue of a destination that no longer exists.")
@_TO
@_person
def forget(destination: str, **person: Any) -> None:
    """Remove all waiting documents of DESTINATION, which is no longer in the configuration."""
    _ask("forget", destination, person)


def _ask(action: str, destination: str, person: dict[str, Any], **query: Any) -> None:

    directory = person.pop("directory")
    echo(ask(action, destination, directory, {**person, **query}))


def queues(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """Sources, destinations, and the room they take. Raises `GatewayError`."""
    from gateway.features.documents.api import PATH, DocumentsView

    found = _call("GET", PATH, state, {}, DocumentsView)
    if as_json:
        yield msgspec.json.encode(found).decode()
        return
    sources = [("SOURCE", "DRIVER", "ACCEPTED", "REFUSED", "TROUBLE"), *map(_source, found.sources)]
    yield from table(sources)
    yield ""
    head = ("DESTINATION", "STATE", "WAITING", "SIZE", "OLDEST", "REFUSED", "DELIVERED", "REASON")
    yield from table([head, *map(_queue, found.destinations)])
    yield ""
    unrouted = f"; {found.unrouted_total} were for nobody" if found.unrouted_total else ""
    yield f"{size(found.size_bytes)} of {size(found.limit_bytes)} on disk{unrouted}"


def _source(one: DocumentSourceView) -> tuple[str, ...]:
    trouble = "; ".join(filter(None, (one.trouble, one.warning)))
    return one.name, one.driver, str(one.accepted_total), str(one.refused_total), trouble


def _queue(one: DocumentQueueView) -> tuple[str, ...]:
    return (
        one.name,
        one.state,
        str(one.waiting),
        size(one.waiting_bytes) if one.waiting else "",
        "" if one.oldest_s is None else duration(one.oldest_s),
        str(one.refused),
        str(one.delivered_total),
        one.reason,
    )


def listed(state: Path | None, query: Mapping[str, Any], *, as_json: bool) -> Iterator[str]:
    """Documents that match, a line each. Raises `GatewayError`."""
    from gateway.features.documents.api import LIST, DocumentList

    found = _call("GET", LIST, state, query, DocumentList)
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in found.documents)
        return
    if not found.documents:
        yield "no document matches"
        return
    head = ("RECEIVED", "ID", "SOURCE", "TYPE", "SIZE", "WHAT", "OUTCOME")
    yield from table([head, *map(_document, found.documents)])
    if found.left_out:
        yield f"and {found.left_out} older ones: see --limit, --from and --to"


def _maps(outcome: OutcomeView) -> str:
    """` by oru-r01-to-observation`: which maps write what is sent."""
    return f" by {', '.join(name or 'no map' for name in outcome.maps)}" if outcome.maps else ""


def _document(one: DocumentView) -> tuple[str, ...]:
    became = ", ".join(
        f"{name}: {outcome.state}{_maps(outcome)}{f' ({outcome.reason})' if outcome.reason else ''}"
        for name, outcome in one.outcomes.items()
    )
    return (
        one.received,
        one.id,
        one.source,
        one.type,
        size(one.size_bytes),
        one.label,
        became or "kept, for nobody",
    )


def content(state: Path | None, fields: Mapping[str, Any]) -> bytes:
    """One document itself. Raises `GatewayError`."""
    from gateway.features.documents.api import CONTENT

    return _answer("GET", CONTENT, state, fields)


def as_text(document: bytes) -> str:
    """For a terminal: a line for each segment or line. Raises `GatewayError` for an image or the like."""
    if b"\0" in document:
        raise GatewayError(f"found {len(document)} bytes that are no text: save them with `> FILE`")
    return "\n".join(document.decode(errors="replace").splitlines())


def ask(action: str, destination: str, state: Path | None, fields: Mapping[str, Any]) -> str:
    """Have something done; what was. Raises `GatewayError`."""
    from gateway.features.documents.api import PATH, DocumentsDone

    target = f"{PATH}/{quote(destination, safe='')}"
    return _call("PUT", target, state, {"do": action, **fields}, DocumentsDone).done


def _call(method: str, target: str, state: Path | None, fields: Mapping[str, Any], answer: type[T]) -> T:
    return msgspec.json.decode(_answer(method, target, state, fields), type=answer)


def _answer(method: str, target: str, state: Path | None, fields: Mapping[str, Any]) -> bytes:
    from gateway.terminal.control_client import call

    given = {name: value for name, value in fields.items() if value not in {None, "", ()}}
    return call(method, target, state, given, missing=_MISSING)
