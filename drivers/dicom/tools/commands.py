"""`gateway probe dicom`, `gateway simulate dicom` and `gateway dicom …`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from drivers.dicom.config import PORT
from gateway.aio.tls import TlsFiles
from gateway.terminal.options import DURATION, FILE, address

TITLES = "AE title, by which the other end knows the gateway."


def tls_options(command: Any) -> Any:
    """`--ca`, `--cert` and `--key`, as `ca`, `cert` and `key_file`."""
    for option in (
        click.option("--key", "key_file", type=FILE, metavar="FILE", help="With TLS: its private key."),
        click.option("--cert", type=FILE, metavar="FILE", help="With TLS: client certificate (PEM)."),
        click.option(
            "--ca",
            type=FILE,
            metavar="FILE",
            help="Use TLS: CA certificates that verify the other end (PEM).",
        ),
    ):
        command = option(command)
    return command


STATE = click.option(
    "--state", type=click.Path(path_type=Path, file_okay=False), help="State directory of the gateway."
)


def _tls(ca: Path | None, cert: Path | None, key_file: Path | None) -> TlsFiles | None:
    return TlsFiles(ca=ca, cert=cert, key_file=key_file) if ca or cert else None


@click.command()
@click.argument("host", type=address(PORT), metavar="HOST[:PORT]")
@click.argument("title")
@click.option("--calling", default="GATEWAY", help=TITLES)
@click.option("--timeout", "timeout_ns", type=DURATION, default="10s", help="Longest wait for an answer.")
@tls_options
@STATE
@click.option("--find", "keys", multiple=True, metavar="KEY=VALUE", help="Search: PatientName='DOE*'.")
@click.option(
    "--level",
    type=click.Choice(("patient", "study", "series", "image", "worklist")),
    default="study",
    show_default=True,
    help="What is searched.",
)
def probe(
    host: Any,
    title: str,
    calling: str,
    timeout_ns: int,
    ca: Path | None,
    cert: Path | None,
    key_file: Path | None,
    state: Path | None,
    keys: tuple[str, ...],
    level: str,
) -> None:
    """Ask an archive or a modality with this AE TITLE what it takes.

    It is greeted (C-ECHO), and says which services and kinds of images it accepts. Nothing is sent. With
    --find it is searched, which is in the audit of the gateway on this machine.
    """
    from drivers.dicom.tools.peer import Peer
    from drivers.dicom.tools.probe import probe_peer

    peer = Peer(host, title, calling, timeout_ns / 1e9, _tls(ca, cert, key_file))
    if keys:
        from drivers.dicom.tools.search import search_peer
        from gateway.terminal.document_audit import TerminalDocuments

        raise SystemExit(search_peer(peer, keys, TerminalDocuments(state), level=level))
    raise SystemExit(probe_peer(peer))


@click.command()
@click.argument("host", type=address(PORT), metavar="HOST[:PORT]")
@click.argument("title")
@click.option("--calling", default="CT1", help=TITLES)
@tls_options
@STATE
@click.option("--every", "every_ns", type=DURATION, default="5s", help="How often an image is sent.")
@click.option("--patient", default="SIM-1", help="Number of the patient, who does not exist.")
@click.option("--images", type=click.IntRange(1), help="End after so many. Default: with Ctrl-C.")
@click.option("--file", type=click.Path(path_type=Path, exists=True, dir_okay=False), help="Send this one.")
def simulate(
    host: Any,
    title: str,
    calling: str,
    ca: Path | None,
    cert: Path | None,
    key_file: Path | None,
    state: Path | None,
    every_ns: int,
    patient: str,
    images: int | None,
    file: Path | None,
) -> None:
    """Simulate a CT scanner that sends images to the AE TITLE at HOST.

    An image that is not taken is sent again until it is, as a scanner would. One of your own (--file) is in
    the audit of the gateway on this machine.
    """
    from drivers.dicom.tools.peer import Peer
    from drivers.dicom.tools.simulation import send_images

    peer = Peer(host, title, calling, tls=_tls(ca, cert, key_file))
    if file is not None:
        from drivers.dicom.tools.simulation import label_of
        from gateway.terminal.document_audit import TerminalDocuments

        TerminalDocuments(state).write("send", destination=str(host), label=label_of(file))
    send_images(peer, every_s=every_ns / 1e9, patient=patient, images=images, file=file)


@click.group()
def dicom() -> None:
    """Fetch studies from archives, and say what the gateway supports."""


@dicom.command()
def conformance() -> None:
    """Show the DICOM conformance statement (PS3.2)."""
    from drivers.dicom.tools.conformance import statement
    from gateway.terminal.text import echo

    echo(statement().rstrip("\n"))


@dicom.command(short_help="Fetch studies from an archive.")
@click.argument("host", type=address(PORT), metavar="HOST[:PORT]")
@click.argument("title")
@click.argument("keys", nargs=-1, required=True, metavar="KEY=VALUE...")
@click.option("--to", "move_to", help="AE title that gets the images (C-MOVE), as the archive knows it.")
@click.option(
    "--into",
    type=click.Path(path_type=Path, exists=True, file_okay=False, writable=True),
    help="Folder for the images (C-GET).",
)
@click.option("--calling", default="GATEWAY", help=TITLES)
@click.option("--timeout", "timeout_ns", type=DURATION, default="60s", help="Longest wait for an answer.")
@tls_options
@STATE
def fetch(
    host: Any,
    title: str,
    keys: tuple[str, ...],
    move_to: str | None,
    into: Path | None,
    calling: str,
    timeout_ns: int,
    ca: Path | None,
    cert: Path | None,
    key_file: Path | None,
    state: Path | None,
) -> None:
    """Fetch studies from the archive with this AE TITLE: all that match, such as PatientID=4711.

    With --to GATEWAY they come to a running gateway with this title, which sends them on by its routes.
    Ctrl-C tells the archive to stop. The audit of the gateway on this machine says who fetched what.
    """
    if (move_to is None) == (into is None):
        raise click.UsageError("found neither or both of --to and --into, expected one of them")
    from drivers.dicom.tools.fetch import fetch_studies
    from drivers.dicom.tools.peer import Peer
    from gateway.terminal.document_audit import TerminalDocuments

    peer = Peer(host, title, calling, timeout_ns / 1e9, _tls(ca, cert, key_file))
    to = into if into is not None else str(move_to)
    raise SystemExit(fetch_studies(peer, keys, TerminalDocuments(state), to=to))
