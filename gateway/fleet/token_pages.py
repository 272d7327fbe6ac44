"""The console page for the enrolment tokens of the fleet that this gateway serves."""

from __future__ import annotations

from typing import Any

from gateway.api.request import ApiError
from gateway.console.page import PageRequest


async def show_fleet_tokens(request: PageRequest) -> dict[str, Any]:
    """Return the tokens, newest first, or why the fleet server does not list them."""
    try:
        return {"tokens": (await request.read("/fleet/tokens"))[::-1], "error": ""}
    except ApiError as rejection:
        if rejection.problem.status not in {404, 409, 503}:
            raise
        return {"tokens": [], "error": rejection.problem.detail}
