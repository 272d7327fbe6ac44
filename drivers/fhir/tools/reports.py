"""The output of the `gateway fhir …` commands."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import msgspec

from drivers.fhir.rest.jwt import public_jwk, read_private_key
from drivers.fhir.rest.rejections import RejectionFiles, pretty_print
from drivers.fhir.server.audit_events import audit_event
from gateway.config.keys.time_parsing import parse_time_ns
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.core.errors import GatewayError
from gateway.kit.audit_files import audit_lines
from gateway.pipeline.translate.payload import rfc3339
from gateway.terminal.document_audit import TerminalDocumentAudit
from gateway.terminal.http_client import default_state_dir


def key_set(file: Path, key_id: str) -> str:
    """Return the public key of a private key file as a JWK set. Raises `GatewayError`."""
    try:
        key = read_private_key(read_bounded(file, SECRET_BYTES_MAX))
    except (OSError, ValueError) as error:
        raise GatewayError(f"{file}: {getattr(error, 'strerror', None) or error}") from None
    return _pretty_json({"keys": [public_jwk(key, kid=key_id)]})


def rejections(document: str, state: Path | None) -> Iterator[str]:
    """Yield the responses with which servers rejected a document. Raises `GatewayError`."""
    directory = state or default_state_dir()
    try:
        responses = list(RejectionFiles(directory).read_for(document))
    except PermissionError as error:
        raise GatewayError(f"{directory}: permission denied: try with sudo") from error
    if not responses:
        raise GatewayError(f"no FHIR rejection is stored for {document}; old ones are deleted")
    TerminalDocumentAudit(directory).write(
        "look", ids=[document], reason="viewing the server's rejection response"
    )
    yield from map(pretty_print, responses)


def parse_response(response: str) -> object:
    """Return a server's response as parsed JSON, or as text if it is not JSON."""
    try:
        return msgspec.json.decode(response)
    except (msgspec.DecodeError, RecursionError):
        return response


def audit_events(start: str, end: str | None, state: Path | None) -> Iterator[str]:
    """Yield the AuditEvents in a time range, each as one line of JSON. Raises `GatewayError`."""
    now_ns = time.time_ns()
    try:
        since = rfc3339(parse_time_ns(start, now_ns)) or ""
        until = "9" if end is None else rfc3339(parse_time_ns(end, now_ns)) or ""
    except ValueError as error:
        raise GatewayError(f"--from or --to: {error}") from None
    for at, line in audit_lines(state or default_state_dir(), since):
        if since <= at < until:
            yield msgspec.json.encode(audit_event(line)).decode()


def _pretty_json(value: object) -> str:
    return msgspec.json.format(msgspec.json.encode(value), indent=2).decode()
