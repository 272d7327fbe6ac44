"""The page of one link: its state, counters, devices and traffic."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import quote

from gateway.api.request import ApiError
from gateway.console.page import PageRequest
from gateway.console.pages.diagnosis import diagnose_outage

_COUNTERS: Final = (
    ("requests_total", "Requests"),
    ("errors_total", "Errors"),
    ("timeouts_total", "Timeouts"),
    ("late_replies_total", "Late responses"),
    ("mismatched_replies_total", "Mismatched responses"),
    ("check_errors_total", "Checksum errors"),
    ("reconnects_total", "Reconnects"),
    ("received_bytes_total", "Bytes received"),
    ("sent_bytes_total", "Bytes sent"),
)
_NON_ERROR_COUNTERS: Final = frozenset({"requests_total", "received_bytes_total", "sent_bytes_total"})


async def show_link(request: PageRequest) -> dict[str, Any]:
    """Return the template values for a link's page."""
    name = request.request.path_params["link"]
    links = (await request.glance("/links"))["links"]
    link = next((candidate for candidate in links if candidate["name"] == name), None)
    if link is None:
        if any(server["name"] == name for server in (await request.glance("/status"))["servers"]):
            # An alarm calls a server a link, as the configuration does.
            raise ApiError(303, f"{name} is a server", headers=(("Location", f"../servers/{quote(name)}"),))
        raise ApiError(404, f"there is no link {name}")
    counters = [(text, link[field], field not in _NON_ERROR_COUNTERS) for field, text in _COUNTERS]
    exceptions = [(f"Exception code {code}", count, True) for code, count in link["exceptions_total"].items()]
    others = [(text.replace("_", " "), count, False) for text, count in link["counters"].items()]
    has_outage = link["state"] == "down" or any(device["state"] == "demoted" for device in link["devices"])
    return {
        "link": link,
        "counters": [*counters, *exceptions, *others],
        "diagnosis": await diagnose_outage(request, link=name) if has_outage else None,
    }
