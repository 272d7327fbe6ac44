"""Asks the storage service behind a running gateway."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.access_audit import who
from gateway.terminal.control_client import Refused, call

TIMEOUT_S: Final = 45.0  # longer than the gateway waits for the service, so that its error is shown
_NOT_SERVED: Final = 405  # what a gateway says to a change of something that it does not have


def ask_storage(method: str, path: str, state: Path | None, body: object = None, *, missing: str) -> bytes:
    """What it says. `path`: behind /v1. `missing`: what people are told where the gateway has no such thing.

    Raises `GatewayError`.
    """
    fields = {"by": who(), **({} if body is None else {"body": msgspec.json.encode(body).decode()})}
    try:
        return call(method, f"/v1{path}", state, fields, timeout_s=TIMEOUT_S)
    except Refused as refused:
        if refused.code == _NOT_SERVED or str(refused).startswith("nothing at "):
            raise GatewayError(missing) from None
        raise
