"""Probes a receiver of HL7 over HTTP: whether it is listening, and how it acknowledges messages."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Mapping
from pathlib import Path

import click

from drivers.hl7.config import Hl7Destination
from drivers.hl7.exchange import Exchange
from drivers.hl7.over_http.client import acks_in, create_client, describe_status, is_success, post
from drivers.hl7.over_http.credentials import load_credentials
from drivers.hl7.over_http.payload import to_utf8
from drivers.hl7.tools.probe import read_messages
from gateway.aio.clock import SystemClock
from gateway.config.keys.web_address import WebAddress
from gateway.core.errors import GatewayError
from gateway.kit.http.web_client import WebClient
from gateway.terminal.document_audit import TerminalDocumentAudit
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo


def destination_model(url: WebAddress, options: Mapping[str, object], timeout_ns: int) -> Hl7Destination:
    """Return the destination that the options describe. Raises `click.UsageError`."""
    keys = {key: str(value) for key, value in options.items() if value is not None}
    model = Hl7Destination.model_validate(
        {"driver": "hl7", "url": f"{url.scheme}://{url.authority}{url.target}"}
    )
    model = model.model_copy(update={**keys, "timeout_ns": timeout_ns})
    for problem in model.problems():
        raise click.UsageError(f"found {problem.found}, expected {problem.expected}")
    return model


async def probe_url(model: Hl7Destination, file: Path | None, audit: TerminalDocumentAudit | None) -> int:
    """Probe a receiver and return the exit code: 1 if a message was rejected or not acknowledged.

    Raises `GatewayError`.
    """
    try:
        messages = [] if file is None else [to_utf8(message) for message in read_messages(file)]
        exchanges = [Exchange("", message, accepts_empty_id=True) for message in messages]
    except ValueError as error:
        raise GatewayError(f"{file}: {error}") from None
    with contextlib.closing(create_client(model, load_credentials(model), SystemClock())) as client:
        started = time.monotonic()
        await client.connect()
        duration_s = time.monotonic() - started
        record = {"kind": "connected", "peer": str(model.address), "duration_s": duration_s}
        emit(record, f"connected to {model.address} in {duration_s * 1000:.0f} ms")
        if not exchanges:
            echo("nothing was sent")
        results = [await _send(client, exchange, audit) for exchange in exchanges]
    return int(not all(results))


async def _send(client: WebClient, exchange: Exchange, audit: TerminalDocumentAudit | None) -> bool:
    """Send a message, show the response, and return whether it was accepted."""
    header, size_bytes = exchange.header, len(exchange.message)
    echo(f"{header.event} {header.control_id}, {size_bytes} bytes")
    if audit is not None:
        audit.write("send", destination=str(client.address), label=f"{header.event} {header.control_id}")
    exchange.was_written, started, code = True, time.monotonic(), None
    try:
        response = await post(client, exchange.message, SystemClock())
    except (GatewayError, TimeoutError) as error:
        is_accepted, reason = False, str(error)
    else:
        if acks := [ack for ack in acks_in(response) if exchange.record_ack(ack)]:
            is_accepted, code, reason = exchange.is_accepted, acks[-1].code, acks[-1].reason
        else:
            is_accepted = is_success(response) and not exchange.is_ack_required
            reason = "" if is_accepted else describe_status(response)
    duration_s = time.monotonic() - started
    record = {"kind": "message", "event": header.event, "control_id": header.control_id}
    details = {"size_bytes": size_bytes, "duration_s": duration_s, "is_stored": exchange.is_stored}
    emit(
        {**record, **details, "ack": code, "reason": reason},
        f"  {code or 'no acknowledgement'}{reason and f': {reason}'}, {duration_s * 1000:.0f} ms",
    )
    return is_accepted
