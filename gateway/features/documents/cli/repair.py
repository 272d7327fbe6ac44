"""`gateway documents search`, `responses`, `rejected` and `correct`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, TypeVar
from urllib.parse import urlencode

import click
import msgspec

from gateway.core.formatting import format_count
from gateway.terminal.control_options import BY_OPTION, Command, state_option
from gateway.terminal.json_output import emit, fields_of, is_json, json_option
from gateway.terminal.text import echo, table

if TYPE_CHECKING:
    from gateway.features.documents.api import DocumentsDone
    from gateway.features.documents.repair.payloads import FoundDocuments

T = TypeVar("T", bound=msgspec.Struct)

_TIMEOUT_S: Final = 1800.0  # each image of a study is read several times
_PAGE: Final = 500


def _reader_options(command: Command) -> Command:
    why = click.option("--why", default="", help="A short reason for the audit log, without patient data.")
    return why(BY_OPTION(state_option("directory")(command)))


@click.command(short_help="Find a patient's documents (authorised users only).")
@click.argument("words", metavar="TEXT...", nargs=-1, required=True)
@click.option("--for", "destination", default="", metavar="DESTINATION", help="Only for this destination.")
@click.option("--from", "begin", default="", metavar="TIME", help="Accepted since: -2h, 2026-05-01 …")
@click.option("--to", "end", default="", metavar="TIME", help="Accepted before this time.")
@click.option("--type", "types", multiple=True, metavar="TYPE", help="Filter by document type.")
@click.option(
    "--studies/--images",
    default=None,
    help="One row for each study, or for each image. Default: studies, but images with --json.",
)
@click.option(
    "--limit",
    type=click.IntRange(1, _PAGE),
    default=100,
    show_default=True,
    help="Maximum number of rows; the newest are shown.",
)
@_reader_options
@json_option
def search(
    *,
    words: tuple[str, ...],
    destination: str,
    begin: str,
    end: str,
    types: tuple[str, ...],
    studies: bool | None,
    limit: int,
    **user: Any,
) -> None:
    """Find a patient's messages and images.

    TEXT is a name, or the number of a patient, visit, order, study or message, in any letter case. A final
    `*` matches any ending. Merges are followed.

    Only the users in `documents: readers` in the configuration may do this. Each search is audited.
    """
    from gateway.features.documents.repair.payloads import FoundDocuments

    body = {
        "text": " ".join(words),
        "for": destination,
        "from": begin,
        "to": end,
        "limit": limit,
        "type": types,
        "studies": not is_json() if studies is None else studies,
    }
    while (result := _call("find", body, user, FoundDocuments)).indexing is not None:
        echo(f"updating the index: {format_count(result.indexing, 'document')} so far", err=True)
    _print_found(result)
    if result.studies and not is_json():
        echo("to `replay` or `correct` a whole study, pass its ID and --study", err=True)
    if result.next is not None:
        echo("there are older documents: see --limit and --to", err=True)
    if result.unreadable:
        echo(f"not searched: {format_count(result.unreadable, 'unreadable document')}", err=True)


def _print_found(result: FoundDocuments) -> None:
    from gateway.features.documents.cli.outcomes import format_outcomes, format_study_outcomes
    from gateway.features.documents.cli.preview import visible

    rows = [("RECEIVED", "ID", "PATIENT", "LABEL", "OUTCOME")]
    for document in reversed(result.documents):
        patients = result.patients[document.id]
        fields = fields_of(document, patients=patients)
        label, outcomes = document.label, format_outcomes(document)
        if study := result.studies.get(document.id):
            fields = fields_of(document, patients=patients, study=fields_of(study))
            label = f"study of {format_count(study.images, 'image')}: {label}"
            outcomes = format_study_outcomes(study)
        if is_json():
            emit(fields, "")
        names = visible("; ".join(patients))
        rows.append((document.received, document.id, names, label, outcomes))
    if not is_json():
        echo("\n".join(table(rows)) if result.documents else "no matching documents")


@click.command(short_help="Show receivers' responses (authorised users only).")
@click.argument("id_", metavar="ID")
@_reader_options
@json_option
def responses(id_: str, **user: Any) -> None:
    """Show each receiver's whole response to a document, and the gateway's acknowledgement.

    Only the users in `documents: readers` in the configuration may do this. Each access is audited.
    """
    from gateway.features.documents.cli.preview import visible
    from gateway.features.documents.repair.payloads import ReceiverResponses

    result = _call(f"{_checked(id_)}/responses", None, user, ReceiverResponses)
    if (sent := result.acknowledgement) is not None and not is_json():
        lines = [f"  {visible(line)}" for line in sent.text.splitlines()] or ["  none was due"]
        echo("\n".join([f"the gateway's acknowledgement at {sent.time}:", *lines]))
    for response in result.responses:
        title = f"{response.destination} at {response.time}" if response.time else response.destination
        lines = [f"  {visible(line)}" for line in response.text.splitlines()]
        emit(fields_of(response), "\n".join([f"{title}:", *lines]))
    if result.left_out:
        echo(f"not shown: {format_count(result.left_out, 'older response')}", err=True)
    if not result.responses:
        echo(f"no receiver's response is stored for {id_}", err=True)


@click.command(short_help="Show the latest messages that sources have rejected.")
@_reader_options
@json_option
def rejected(**user: Any) -> None:
    """Show the latest messages that sources have rejected, with the reason and the acknowledgement.

    Only the users in `documents: readers` in the configuration may do this. Each access is audited.
    """
    from gateway.features.documents.cli.preview import visible
    from gateway.features.documents.repair.payloads import RejectedMessages

    messages = _call("rejected", None, user, RejectedMessages).messages
    for message in reversed(messages):
        lines = [f"{message.time} from {message.sender} at {message.source}: {message.reason}"]
        lines += [f"  > {line}" for line in message.text.splitlines()]
        lines += [f"  > … ({message.size_bytes} bytes)"] if message.is_truncated else []
        lines += [f"  < {line}" for line in message.acknowledgement.splitlines()]
        emit(fields_of(message), "\n".join(map(visible, lines)))
    if not messages:
        echo("no rejected message is stored", err=True)


@click.command(short_help="Correct a copy of a document, and send it.")
@click.argument("destination", metavar="DESTINATION")
@click.argument("id_", metavar="ID")
@click.option("--set", "settings", multiple=True, metavar="PATH=TEXT", help="Set a field: PID-5.1=Miller")
@click.option("--remove", multiple=True, metavar="PATH", help="Remove a field or segment: PV1-44")
@click.option("--replace", default="", metavar="COPY_ID", help="Undo the changes of this earlier copy.")
@click.option("--study", is_flag=True, help="Correct all images of this image's study.")
@click.option("--send", is_flag=True, help="Send the copy. Without this, only the difference is shown.")
@_reader_options
@json_option
def correct(
    *,
    destination: str,
    id_: str,
    settings: tuple[str, ...],
    remove: tuple[str, ...],
    replace: str,
    study: bool,
    send: bool,
    **user: Any,
) -> None:
    """Correct a copy of a document, and show the difference: - is before, + is after.

    With --send, the copy gets a new ID and is queued for DESTINATION. The original stays unchanged. The exit
    code is 1 if no route selects the copy, or if DESTINATION has a later version.

    Only the users in `documents: readers` in the configuration may do this. Each use is audited.
    """
    from gateway.features.documents.cli.preview import change_lines
    from gateway.features.documents.repair.payloads import CorrectionResult

    texts = dict(map(_split_setting, settings))
    if len(texts) < len(settings):
        raise click.BadParameter("found a path twice, expected one text for each", param_hint=["--set"])
    if not texts and not remove:
        raise click.UsageError("found no change, expected --set or --remove")
    body = {
        "destination": destination,
        "set": texts,
        "remove": remove,
        "replaces": replace,
        "study": study,
        "send": send,
    }
    result = _call(f"{_checked(id_)}/corrections", body, user, CorrectionResult)
    for line in () if is_json() else change_lines(result.changes, result.left_out):
        click.echo(line)
    for warning in result.warnings:
        echo(warning, err=True)
    emit(fields_of(result), result.done if send else f"{result.done}\nnothing was sent: add --send".lstrip())
    if send and not result.is_queued:
        raise SystemExit(1)


def replay_study(destination: str, id_: str, user: Mapping[str, Any], *, is_preview: bool) -> DocumentsDone:
    """Request `gateway documents replay --study`. Raises `GatewayError`."""
    from gateway.features.documents.api import DocumentsDone

    body = {"destination": destination, "send": not is_preview}
    return _call(f"{_checked(id_)}/study/replay", body, user, DocumentsDone)


def _split_setting(setting: str) -> tuple[str, str]:
    """Split at the first equals sign that is not part of a filter in the path."""
    depth = 0
    for index, letter in enumerate(setting):
        depth += (letter in "[(") - (letter in "])")
        if letter == "=" and index and not depth:
            return setting[:index], setting[index + 1 :]
    raise click.BadParameter("expected a field path and a text, such as PID-8=F", param_hint=["--set"])


def _checked(id_: str) -> str:
    from gateway.features.documents.records import parse_id

    try:
        parse_id(id_)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint=["ID"]) from None
    return id_


def _call(path: str, body: object, user: Mapping[str, Any], response_type: type[T]) -> T:
    from gateway.features.documents.api import PATH
    from gateway.terminal.control_client import call

    try:
        method, data = (
            ("GET", None)
            if body is None
            else ("POST", urlencode({"json": msgspec.json.encode(body)}).encode())
        )
    except UnicodeEncodeError:
        raise click.UsageError("found invalid bytes in an argument, expected UTF-8") from None
    fields = {name: user[name] for name in ("by", "why") if user[name]}
    response = call(method, f"{PATH}/{path}", user["directory"], fields, body=data, timeout_s=_TIMEOUT_S)
    return msgspec.json.decode(response, type=response_type)


COMMANDS: Final = (search, responses, rejected, correct)
