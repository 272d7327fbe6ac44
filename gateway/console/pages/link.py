"""One link: its state and counters, its devices, and what passes on it."""

from __future__ import annotations

from typing import Any, Final

from gateway.api.request import Refused
from gateway.console.page import PageRequest

_COUNTERS: Final = (
    ("requests_total", "Requests"),
    ("errors_total", "Errors"),
    ("timeouts_total", "No answer in time"),
    ("late_replies_total", "Answers too late"),
    ("mismatched_replies_total", "Answers to something else"),
    ("check_errors_total", "Wrong checksums"),
    ("reconnects_total", "Connected again"),
    ("received_bytes_total", "Bytes received"),
    ("sent_bytes_total", "Bytes sent"),
)
_QUIET: Final = frozenset({"requests_total", "received_bytes_total", "sent_bytes_total"})


async def show_link(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    name = asked.request.path_params["link"]
    links = (await asked.glance("/links"))["links"]
    link = next((one for one in links if one["name"] == name), None)
    if link is None:
        raise Refused(404, f"there is no link {name}")
    counters = [(text, link[field], field not in _QUIET) for field, text in _COUNTERS]
    refusals = [
        (f"Refused with code {code}", count, True) for code, count in link["exceptions_total"].items()
    ]
    others = [(text.replace("_", " "), count, False) for text, count in link["counters"].items()]
    return {"link": link, "counters": [*counters, *refusals, *others]}
