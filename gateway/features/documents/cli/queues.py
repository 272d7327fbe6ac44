"""`gateway documents`: commands that show documents and queues, and act on them."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.features.documents.cli import missed, repair
from gateway.features.documents.cli.client import content, list_lines, queues, request_action, send_request
from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, Command, state_option
from gateway.terminal.json_output import json_option
from gateway.terminal.parameters import config_option, configuration, plugins_option
from gateway.terminal.text import echo, table, write_lines

if TYPE_CHECKING:
    from gateway.features.documents.api import DocumentsDone

Texts = tuple[str, ...]

_STATE: Final = state_option("directory")
_WHY: Final = click.option("--why", default="", help="A short reason for the audit log.")
_TO: Final = click.argument("destination", metavar="DESTINATION")
_IDS: Final = click.argument("ids", metavar="[ID]...", nargs=-1)


_PREVIEW_TIMEOUT_S: Final = 300.0  # a large image is read several times
_RESEND_TIMEOUT_S: Final = 1800.0  # all later documents for the destination are parsed


def _operator_options(command: Command) -> Command:
    for option in (_STATE, BY_OPTION, _WHY):
        command = option(command)
    return command


def _filter_options(command: Command) -> Command:
    """Add the document filter options to a command."""
    for option in (
        click.option(
            "--outcome",
            type=click.Choice(["waiting", "delivered", "ignored", "refused", "missed", "deleted"]),
            help="Only documents with this outcome, at any destination or at the one given by --for.",
        ),
        click.option(
            "--where",
            multiple=True,
            metavar="PLACE=TEXT",
            help="Filter by the text at a field path: PID-3=4711",
        ),
        click.option("--label", multiple=True, metavar="TEXT", help="Filter by label: 'ADT^A01*'"),
        click.option("--source", multiple=True, metavar="NAME", help="Filter by source."),
        click.option("--type", multiple=True, metavar="TYPE", help="Filter by document type, such as json."),
        click.option("--to", metavar="TIME", help="Accepted before this time."),
        click.option("--from", metavar="TIME", help="Accepted since: -2h, 2026-05-01, 2026-05-01T12:00 …"),
    ):
        command = option(command)
    return command


def _resend_options(command: Command) -> Command:
    for name, text in (
        ("--with-later-versions", "Send partly outdated documents, then resend their later versions."),
        ("--allow-outdated", "Also send documents of which the receiver has a later version."),
        ("--ignore-routes", "Also send documents that no route sends to DESTINATION."),
        ("--preview", "List what would be sent and what would not. Nothing is changed."),
    ):
        command = click.option(name, is_flag=True, help=text)(command)
    return command


@click.group(
    commands=[*repair.COMMANDS, *missed.COMMANDS],
    short_help="Show documents; hold, release or resend queues.",
)
def documents() -> None:
    """Show documents; hold, release or resend queues.

    These commands act on a running gateway. Only `show`, `preview`, `search`, `responses` and `correct` print
    patient data. In TEXT, `*` matches any text and a leading `!` excludes.
    """


@documents.command(short_help="Show the status of sources and queues.")
@JSON_OPTION
@_STATE
def status(as_json: bool, directory: Path | None) -> None:  # noqa: FBT001 - a click flag
    """Show the status of sources and queues.

    For each destination, this shows how many documents are waiting, since when, and why.
    """
    write_lines(queues(directory, as_json=as_json))


@documents.command("list", short_help="List documents and their outcomes.")
@_filter_options
@click.option("--for", "destination", metavar="DESTINATION", help="Only documents for this destination.")
@click.option(
    "--limit",
    type=click.IntRange(1, 10_000),
    default=100,
    show_default=True,
    help="Maximum number of documents; the newest are shown.",
)
@JSON_OPTION
@_STATE
def list_(as_json: bool, directory: Path | None, destination: str | None, **query: Any) -> None:  # noqa: FBT001
    """List documents and their outcomes.

    Documents are listed oldest first, without their content.
    """
    write_lines(list_lines(directory, {**query, "for": destination}, as_json=as_json))


@documents.command(short_help="Print a document's content (authorised users only).")
@click.argument("id_", metavar="ID")
@_operator_options
def show(id_: str, why: str, by: str, directory: Path | None) -> None:
    """Print a document's content.

    The document with this ID is printed as it was received, or as text on a terminal. Use `> FILE` to save
    it.

    Only the users in `documents: readers` in the configuration may do this. Each access is audited.
    """
    data = content(directory, {"id": id_, "by": by, "why": why})
    if sys.stdout.isatty():
        echo(as_text(data))
    else:
        sys.stdout.buffer.write(data)


@documents.command(short_help="Show what the edits of routes change in a document.")
@click.argument("document", metavar="FILE|ID")
@click.option("--for", "destination", metavar="DESTINATION", help="Only for this destination.")
@config_option
@click.option("--source", metavar="NAME", help="The source that receives FILE, if several could.")
@click.option("--sender-address", metavar="ADDRESS", help="The address that FILE is sent from.")
@click.option("--calling-ae", metavar="TITLE", help="The calling AE title that FILE is sent with.")
@click.option("--called-ae", metavar="TITLE", help="The called AE title that FILE is sent to.")
@click.option(
    "--output",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="NEW_FILE",
    help="Save the edited FILE. Needs --for.",
)
@_operator_options
@plugins_option
@json_option
def preview(
    document: str, destination: str | None, why: str, by: str, directory: Path | None, **options: Any
) -> None:
    """Show what the edits of routes change in a document: - is before, + is after. Nothing is sent.

    A FILE is edited by the configuration in --config, and needs no running gateway.

    The stored document with an ID is edited by the current routes of the running gateway. Only the users in
    `documents: readers` in the configuration may do this. Each access is audited.

    The exit code is 1 if an edit cannot be applied, or if no route matches.
    """
    from gateway.features.documents.api import PREVIEW, DocumentPreview
    from gateway.features.documents.cli.preview import preview_file, print_previews

    given = {name: value for name, value in options.items() if value is not None}
    if re.fullmatch(r"\d+/\d+", document) and not Path(document).exists():
        if given:
            option = f"--{next(iter(given)).replace('_', '-')}"
            raise click.UsageError(
                f"found {option} with an ID, expected a FILE: save it with `gateway documents show ID > FILE`"
            )
        fields = {"id": document, "by": by, "why": why}
        body = send_request("GET", PREVIEW, directory, fields, timeout_s=_PREVIEW_TIMEOUT_S)
        previews = msgspec.json.decode(body, type=DocumentPreview).destinations
        raise SystemExit(0 if print_previews(document, previews, destination) else 1)
    config, source, output = (given.pop(name, None) for name in ("config", "source", "output"))
    if output is not None and destination is None:
        raise click.UsageError(
            "found --output without --for, expected the destination whose document to save"
        )
    envelope = {f"${name}": text for name, text in given.items()}
    is_ok = preview_file(
        Path(document),
        configuration(config),
        source=source,
        destination=destination,
        envelope=envelope,
        output=output,
    )
    raise SystemExit(0 if is_ok else 1)


@documents.command(short_help="Show the audit log of documents.")
@_IDS
@click.option("--from", "begin", metavar="TIME", help="Since: -2h, 2026-05-01, 2026-05-01T12:00 …")
@click.option("--to", "end", metavar="TIME", help="Before this time.")
@click.option(
    "--limit",
    type=click.IntRange(1),
    default=100,
    show_default=True,
    help="Maximum number of records; the newest are shown.",
)
@JSON_OPTION
@_STATE
def log(
    ids: Texts,
    begin: str | None,
    end: str | None,
    limit: int,
    as_json: bool,  # noqa: FBT001 - a click flag
    directory: Path | None,
) -> None:
    """Show the audit log of documents.

    It lists what was received and sent, and the actions of users, for the documents with these IDs or for
    all. The command reads the files in the state directory, and needs no running gateway.
    """
    from gateway.features.documents.cli.log import log_lines

    write_lines(log_lines(directory, ids, begin=begin, end=end, limit=limit, as_json=as_json))


@documents.command(short_help="Pause delivery to a destination.")
@_TO
@_operator_options
def hold(destination: str, **person: Any) -> None:
    """Pause delivery to DESTINATION.

    Its documents stay queued until `gateway documents release`.
    """
    _run_action("hold", destination, person)


@documents.command(short_help="End a hold, or retry immediately.")
@_TO
@_operator_options
def release(destination: str, **person: Any) -> None:
    """Resume delivery to DESTINATION.

    This ends a hold, or the delay before the next retry.
    """
    _run_action("release", destination, person)


@documents.command(short_help="Dead-letter the next document in a queue.")
@_TO
@_operator_options
def skip(destination: str, **person: Any) -> None:
    """Dead-letter the next document for DESTINATION.

    It is treated as rejected, so that the others are sent. `gateway documents retry` resends it, and `gateway
    documents delete` removes it permanently.
    """
    _run_action("aside", destination, person)


@documents.command(short_help="Resend dead-lettered documents.")
@_TO
@_IDS
@_resend_options
@_operator_options
def retry(destination: str, ids: Texts, **options: Any) -> None:
    """Resend dead-lettered documents to DESTINATION.

    These are the documents that it rejected or that were skipped. Without IDs, all of them are resent, except
    those that no route selects and those of which the receiver has a later version.
    """
    _resend("retry", destination, id=ids, **options)


@documents.command(short_help="Resend any documents, including delivered ones.")
@_TO
@_IDS
@_filter_options
@click.option("--for", metavar="NAME", help="Only documents that were queued for this destination.")
@click.option("--study", is_flag=True, help="All images of the study of one ID (authorised users only).")
@_resend_options
@_operator_options
def replay(destination: str, ids: Texts, **options: Any) -> None:
    """Resend documents to DESTINATION, in order.

    Filters, such as `--from 2026-05-01T08:00 --to 2026-05-01T12:00`, keep to the current routes and hold back
    outdated versions. Documents that are selected by ID are sent regardless, except with --study.
    """
    if options.pop("study"):
        others = options.keys() - {"preview", "why", "by", "directory"}
        if len(ids) != 1 or any(options[name] for name in others):
            raise click.UsageError("found --study, expected exactly one ID, and no filter or override")
        is_preview = options["preview"]
        _print_resent(
            repair.replay_study(destination, ids[0], options, is_preview=is_preview), is_preview=is_preview
        )
        return
    if not ids and not any(
        options[name] for name in ("from", "to", "type", "source", "label", "where", "for", "outcome")
    ):
        raise click.UsageError(
            "found no ID and no filter such as --from or --to, expected a selection of documents to resend"
        )
    _resend("replay", destination, id=ids, **options)


@documents.command(short_help="Permanently remove dead-lettered documents.")
@_TO
@_IDS
@click.option("--all", "is_all", is_flag=True, help="All dead-lettered documents.")
@_operator_options
def delete(destination: str, ids: Texts, is_all: bool, **person: Any) -> None:  # noqa: FBT001 - as above
    """Permanently remove dead-lettered documents.

    These are the documents that DESTINATION rejected or that were skipped. Other destinations still receive
    them.
    """
    if bool(ids) == is_all:
        raise click.UsageError("expected IDs, or --all")
    _run_action("delete", destination, person, id=ids)


@documents.command(short_help="Discard the queue of a removed destination.")
@_TO
@_operator_options
def forget(destination: str, **person: Any) -> None:
    """Discard the queue of a removed destination.

    This removes all waiting documents of DESTINATION, which must no longer be in the configuration.
    """
    _run_action("forget", destination, person)


def _resend(action: str, destination: str, directory: Path | None, **options: Any) -> None:
    from gateway.features.documents.api import PATH, DocumentsDone

    fields = {name: "true" if value is True else value for name, value in options.items() if value}
    target = f"{PATH}/{quote(destination, safe='')}"
    body = send_request("PUT", target, directory, {"do": action, **fields}, timeout_s=_RESEND_TIMEOUT_S)
    _print_resent(msgspec.json.decode(body, type=DocumentsDone), is_preview=options["preview"])


def _print_resent(result: DocumentsDone, *, is_preview: bool) -> None:
    echo(result.done)
    shown = [item for item in result.decisions if is_preview or item.is_outdated]
    if shown:
        rows = [(item.id, "send" if item.is_sent else "omit", item.reason) for item in shown]
        echo("\n".join(table([("ID", "DECISION", "REASON"), *rows])))
    if not all(item.is_sent for item in result.decisions):
        echo("To send a document regardless, pass its ID.")


def _run_action(action: str, destination: str, person: dict[str, Any], **query: Any) -> None:

    directory = person.pop("directory")
    echo(request_action(action, destination, directory, {**person, **query}))


def as_text(document: bytes) -> str:
    """Format a document for a terminal, one line per segment or line.

    Raises `GatewayError` for binary content.
    """
    if b"\0" in document:
        raise GatewayError(f"found {len(document)} bytes of binary data: save them with `> FILE`")
    return "\n".join(document.decode(errors="replace").splitlines())
