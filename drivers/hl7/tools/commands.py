"""`gateway probe hl7`, `gateway simulate hl7` and `gateway hl7`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from drivers.hl7.config import PORT
from gateway.aio.tls import TlsFiles
from gateway.terminal.options import DURATION, FILE, address


@click.command()
@click.argument("host", type=address(PORT), metavar="HOST[:PORT]")
@click.argument("file", type=FILE, required=False)
@click.option(
    "--ca", type=FILE, metavar="FILE", help="Use TLS: CA certificates that verify the other end (PEM)."
)
@click.option("--cert", type=FILE, metavar="FILE", help="With TLS: client certificate (PEM).")
@click.option("--key", "key_file", type=FILE, metavar="FILE", help="With TLS: its private key.")
@click.option("--timeout", "timeout_ns", type=DURATION, default="10s", help="Longest wait for an answer.")
@click.option(
    "--state", type=click.Path(path_type=Path, file_okay=False), help="State directory of the gateway."
)
def probe(
    host: Any,
    file: Path | None,
    ca: Path | None,
    cert: Path | None,
    key_file: Path | None,
    timeout_ns: int,
    state: Path | None,
) -> None:
    """Try a receiver of HL7 messages over MLLP.

    Without FILE only the connection is tried, and nothing is sent. With FILE its messages are sent, one after
    the other, and the answers are shown. The receiver takes them for real ones. They are in the audit of the
    gateway on this machine.
    """
    from drivers.hl7.tools.probe import probe_receiver
    from gateway.aio.loop import run
    from gateway.terminal.document_audit import TerminalDocuments

    tls = TlsFiles(ca=ca, cert=cert, key_file=key_file) if ca or cert else None
    audit = None if file is None else TerminalDocuments(state)
    raise SystemExit(run(probe_receiver(host, file, audit, tls=tls, timeout_s=timeout_ns / 1e9)))


@click.command()
@click.option("--to", "receiver", type=address(PORT), metavar="HOST[:PORT]", help="Be a bedside monitor.")
@click.option("--listen", type=address(PORT), metavar="HOST[:PORT]", help="Be a receiver.")
@click.option("--every", "every_ns", type=DURATION, default="5s", help="How often the monitor sends.")
@click.option("--patient", default="SIM-1", help="Number of the patient, who does not exist.")
@click.option(
    "--answer",
    type=click.Choice(("AA", "AE", "AR", "none")),
    default="AA",
    help="What the receiver answers.",
)
@click.option("--delay", "delay_ns", type=DURATION, default="0s", help="How long it takes for that.")
@click.option("--for", "for_ns", type=DURATION, help="End after this time. Default: with Ctrl-C.")
def simulate(
    receiver: Any | None,
    listen: Any | None,
    every_ns: int,
    patient: str,
    answer: str,
    delay_ns: int,
    for_ns: int | None,
) -> None:
    """Simulate a bedside monitor, or a system that receives HL7 messages.

    The monitor sends ORU^R01 with heart rate, breathing, oxygen, blood pressure and temperature. The receiver
    shows type, control id and size of what comes, and stores nothing.
    """
    from drivers.hl7.tools.simulation import receive, send_vital_signs
    from gateway.aio.loop import run

    for_s = None if for_ns is None else for_ns / 1e9
    if (receiver is None) == (listen is None):
        raise click.UsageError("found neither or both of --to and --listen, expected one of them")
    if listen is not None:
        run(receive(listen, answer=answer, delay_s=delay_ns / 1e9, for_s=for_s))
    elif receiver is not None:
        run(send_vital_signs(receiver, patient=patient, every_s=every_ns / 1e9, for_s=for_s))


@click.group(short_help="Check which segments HL7 messages lack.")
def hl7() -> None:
    """Tools for HL7 v2 messages besides those of `probe`, `simulate` and `validate`."""


@hl7.command(short_help="Report missing segments and fields, as warnings.")
@click.argument("files", type=FILE, nargs=-1, required=True, metavar="FILE...")
def structure(files: tuple[Path, ...]) -> None:
    """Report segments and fields that messages of their type must have and lack.

    All of it are warnings, since sites agree on what they send. The package hl7apy judges that. It does not
    understand some ordinary messages, and that is said.
    """
    from drivers.hl7.tools.structure import findings
    from gateway.terminal.text import echo

    for file in files:
        for line in findings(file):
            echo(line)
