"""A reload whose result the caller learns. SIGHUP does the same, but has no response."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import msgspec

from gateway.api.answers import Pending, Response, refusal
from gateway.core.tasks import Launch

RELOAD_PATH: Final = "/v1/reload"  # POST, only on the control socket


class ReloadResult(msgspec.Struct, frozen=True):
    """The response. With any error, the previous configuration still runs."""

    errors: tuple[str, ...]


def answer_reload(
    method: bytes, who: str, *, reload: Callable[[], Awaitable[Sequence[str]]], launch: Launch
) -> Response | Pending:
    """Start a reload, and respond when it has ended. `reload` returns the errors of the configuration."""
    if not who:
        return refusal(403, "a reload is requested on the socket `control` in the state directory")
    if method != b"POST":
        return refusal(405, f"expected POST of {RELOAD_PATH}", ("Allow", "POST"))
    pending = Pending()

    async def respond() -> None:
        try:
            errors = await reload()
        except asyncio.CancelledError:
            pending.answer(refusal(503, "the gateway stopped during the reload"))
            raise
        pending.answer(Response(200, msgspec.json.encode(ReloadResult(tuple(errors)))))

    launch("reload request", respond())
    return pending
