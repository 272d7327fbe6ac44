"""The Configuration page: an editor for the configuration files.

Its scripts load all data through the API.
"""

from __future__ import annotations

from typing import Any

from gateway.console.page import PageRequest


async def show_configuration(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Configuration page."""
    return {"is_forwarded": request.request.scope.get("is_forwarded", False)}
