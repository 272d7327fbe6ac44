"""The configuration's files in an editor. Its scripts ask the API for everything."""

from __future__ import annotations

from typing import Any

from gateway.console.page import PageRequest


async def show_configuration(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    return {"is_forwarded": asked.request.scope.get("is_forwarded", False)}
