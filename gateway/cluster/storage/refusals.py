"""Refusals to people who ask through the gateway."""

from __future__ import annotations

from gateway.api.management.wire import Ask, Reply
from gateway.api.request import Refused


def refuse(ask: Ask, code: int, detail: str) -> Reply:
    """What was wrong and what to do, as the gateway and the console expect it."""
    found = Refused(code, detail).answer()
    return Reply(ask.number, found.code, found.body, found.content_type)
