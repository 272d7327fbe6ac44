"""The cause of a fault and the things to try, as the pages of a tag, a device and a link show them."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import quote

from gateway.api.request import ApiError
from gateway.console.page import PageRequest
from gateway.console.tag_list import TagQuery, find_tags

_OUTAGES: Final = frozenset({"no_connection", "no_response", "no_message"})
_TAGS_TRIED: Final = 5  # the first ones may be calculated or overridden


async def diagnose_tag(request: PageRequest, name: str) -> dict[str, Any]:
    """Return the gateway's diagnosis of a tag, and whether its link has rejected a certificate."""
    diagnosis = await request.read(f"/diagnosis/{quote(name)}")
    certificates = []
    if diagnosis["cause"] == "no_connection" and request.visitor.may("engineer"):
        certificates = (await request.glance("/certificates"))["certificates"]
    is_rejected = any(
        item["link"] == diagnosis["link"] and item["use"] == "rejected" for item in certificates
    )
    return {**diagnosis, "has_rejected_certificate": is_rejected}


async def diagnose_outage(request: PageRequest, *, device: str = "", link: str = "") -> dict[str, Any] | None:
    """Return the diagnosis of a tag that suffers from the outage of a device or link, if there is one."""
    query = TagQuery(device=device, link=link, only="faults", sort="quality", limit=_TAGS_TRIED)
    for row in find_tags(request.image, query).rows:
        try:
            diagnosis = await diagnose_tag(request, row.name)
        except ApiError as error:
            if error.problem.status != 404:  # a reload has just removed the tag
                raise
        else:
            if diagnosis["cause"] in _OUTAGES:
                return diagnosis
    return None
