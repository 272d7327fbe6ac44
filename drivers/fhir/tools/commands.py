"""`gateway probe fhir`, `gateway simulate fhir` and `gateway fhir …`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from gateway.terminal.options import DURATION, FILE, Read, address


def _address(text: str) -> Any:
    from drivers.fhir.rest.address import read_address

    return read_address(text)


ADDRESS = Read("URL", _address)
STATE = click.option(
    "--state", type=click.Path(path_type=Path, file_okay=False), help="State directory of the gateway."
)


@click.command()
@click.argument("url", type=ADDRESS, metavar="URL")
@click.argument("what", required=False)
@click.option("--create", "file", type=FILE, metavar="FILE", help="Create the resource in this file.")
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask before something is created.")
@click.option("--limit", type=click.IntRange(1), default=20, show_default=True, help="Most search results.")
@click.option("--client", metavar="NAME", help="Log in: the name of this client (client_id).")
@click.option("--secret-file", type=FILE, metavar="FILE", help="With --client: file with its secret.")
@click.option("--signing-key", type=FILE, metavar="FILE", help="With --client: its private key (PEM).")
@click.option("--key-id", default="", metavar="KID", help="With --signing-key: the name of this key.")
@click.option(
    "--token-url", type=ADDRESS, metavar="URL", help="Where tokens are. Default: the server says it."
)
@click.option(
    "--scope",
    "scopes",
    multiple=True,
    default=("system/*.read",),
    show_default=True,
    help="What is asked for.",
)
@click.option("--ca", type=FILE, metavar="FILE", help="CA certificates that verify the server (PEM).")
@click.option("--cert", type=FILE, metavar="FILE", help="Client certificate (PEM).")
@click.option("--key", "key_file", type=FILE, metavar="FILE", help="Its private key.")
@click.option("--timeout", "timeout_ns", type=DURATION, default="10s", help="Longest wait for an answer.")
@STATE
def probe(
    url: Any,
    what: str | None,
    file: Path | None,
    is_sure: bool,  # noqa: FBT001 - click hands flags over as they are
    limit: int,
    state: Path | None,
    **options: Any,
) -> None:
    """Ask the FHIR server at URL what it can, read a resource, search, or create one.

    What you look at and send is written into the audit of the gateway on this machine.

    \b
      gateway probe fhir https://fhir.example/r4
      gateway probe fhir https://fhir.example/r4 Patient/4711
      gateway probe fhir https://fhir.example/r4 'Observation?code=8867-4&date=ge2026-05-01'
      gateway probe fhir https://fhir.example/r4 --create result.json
    """
    from drivers.fhir.tools.probe import Prober, check_login
    from gateway.aio.loop import run
    from gateway.terminal.document_audit import TerminalDocuments

    if what is not None and file is not None:
        raise click.UsageError(f"found {what!r} and --create, expected one of them")
    check_login(**options)
    prober = Prober(url, **options)
    if file is not None:
        if not is_sure:
            click.confirm(f"Create what is in {file} at {url}?", abort=True, err=True)
        raise SystemExit(run(prober.create(file, TerminalDocuments(state))))
    if what is None:
        raise SystemExit(run(prober.capabilities()))
    raise SystemExit(run(prober.show(what, TerminalDocuments(state), limit=limit)))


@click.command()
@click.option("--listen", type=address(8090), default="127.0.0.1:8090", show_default=True, help="Where.")
@click.option(
    "--answer", type=click.IntRange(400, 599), metavar="STATUS", help="Refuse everything: 422, 503 …"
)
@click.option("--delay", "delay_ns", type=DURATION, default="0s", help="How long each answer takes.")
@click.option("--for", "for_ns", type=DURATION, help="End after this time. Default: with Ctrl-C.")
def simulate(listen: Any, answer: int | None, delay_ns: int, for_ns: int | None) -> None:
    """Simulate a FHIR server that takes all resources.

    It speaks plain HTTP and wants no login. It knows If-None-Exist, transactions and searches by identifier,
    and keeps the last 10,000 resources in memory. It shows what is asked, never what is in it.
    """
    from drivers.fhir.tools.simulation import simulate_server
    from gateway.aio.loop import run

    for_s = None if for_ns is None else for_ns / 1e9
    run(simulate_server(listen, status=answer, delay_s=delay_ns / 1e9, for_s=for_s))


@click.group(short_help="Show refusals of FHIR servers, and the audit.")
def fhir() -> None:
    """Tools for FHIR besides those of `probe` and `validate`."""


@fhir.command(short_help="Print the public half of a key, to register it.")
@click.argument("file", type=FILE)
@click.option("--key-id", default="", metavar="KID", help="Its name, as in `key_id` of the destination.")
def key(file: Path, key_id: str) -> None:
    """Print the public half of the private key in FILE as a JWK set.

    Authorization servers want it for SMART Backend Services. FILE is the `signing_key` of a destination.
    """
    from drivers.fhir.tools.reports import key_set
    from gateway.terminal.text import write_out

    write_out(key_set(file, key_id))


@fhir.command(short_help="Show what a server said when it refused a document.")
@click.argument("document", metavar="ID")
@STATE
def refusal(document: str, state: Path | None) -> None:
    """Show the OperationOutcome with which a FHIR server refused a document.

    ID is that of `gateway documents list --outcome refused`. The answer may have a patient's data. That you
    look at it is written into the audit.
    """
    from drivers.fhir.tools.reports import refusals
    from gateway.terminal.text import write_out

    for one in refusals(document, state):
        write_out(one)


@fhir.command(short_help="Print the audit of documents as AuditEvents.")
@click.option(
    "--from", "begin", default="-1d", show_default=True, metavar="TIME", help="2026-05-01T08:00, or -2h."
)
@click.option("--to", "end", metavar="TIME", help="Default: now.")
@STATE
def audit(begin: str, end: str | None, state: Path | None) -> None:
    """Print who sent, got, looked at and searched documents, as AuditEvents: one a line, oldest first."""
    from drivers.fhir.tools.reports import audit_events
    from gateway.terminal.text import echo

    for one in audit_events(begin, end, state):
        echo(one)
