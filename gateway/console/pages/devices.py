"""The pages of devices and templates. Engineers see their draft, and others the running site."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Mapping
from typing import Annotated, Any, Final
from urllib.parse import urlencode

import msgspec

from gateway.api.request import ApiError
from gateway.console.page import PageRequest
from gateway.console.pages.diagnosis import diagnose_outage
from gateway.console.tag_list import TagQuery, find_tags
from gateway.core.formatting import format_count

ROWS_MAX: Final = 100  # rows per page
_STATES: Final = {
    "ok": ("good", "responding"),
    "degraded": ("uncertain", "some values missing"),
    "demoted": ("bad", "not responding"),
    "unknown": ("good", "not read yet"),
}


class ListQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The filter and the page of a list."""

    find: Annotated[str, msgspec.Meta(max_length=200)] = ""
    first: Annotated[int, msgspec.Meta(ge=0, le=1 << 31)] = msgspec.field(default=0, name="from")
    kind: str = ""  # on the Connections page: show only this collection
    add: str = ""  # the script opens this form
    part: str = ""  # `state`: a refresh, which needs no tags

    def pages(self, total: int, **kept: str) -> dict[str, Any]:
        """Return the values for the macro `pages`."""

        def url(first: int) -> str:
            fields = {**kept, "kind": self.kind, "find": self.find, "from": first}
            return "?" + urlencode({name: value for name, value in fields.items() if value})

        after = self.first + ROWS_MAX
        return {
            "first": self.first + 1,
            "last": min(after, total),
            "total": total,
            "current": url(self.first),
            "before": url(max(0, self.first - ROWS_MAX)) if self.first else "",
            "after": url(after) if after < total else "",
        }


class TemplateQuery(ListQuery, frozen=True, kw_only=True):
    """The template to show. Without one, the page lists them all."""

    name: Annotated[str, msgspec.Meta(max_length=200)] = ""


async def show_devices(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Devices page."""
    query, running = request.fields(ListQuery), await _running_devices(request)
    page, failure = await _read_draft(request, ["devices"], query)
    word = query.find.casefold()
    names = [
        name
        for name, device in running.items()
        if word in f"{name} {device['link']} {device['description']}".casefold()
    ]
    if page is None:
        total = len(names)
        devices = [running[name] for name in names[query.first : query.first + ROWS_MAX]]
    else:
        # discovered devices are in no file, and follow those of the draft
        discovered = [running[name] for name in names if running[name]["discovered_by"]]
        total = page["total"] + len(discovered)
        devices = [_drafted(str(entry["key"]), entry, running) for entry in page["entries"]]
        devices += discovered[max(0, query.first - page["total"]) :][: ROWS_MAX - len(devices)]
    return {
        "devices": devices,
        "query": query,
        "paging": query.pages(total),
        "edits": page is not None,
        "failure": failure,
    }


async def show_device(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the page of one device."""
    name, query = request.request.path_params["device"], request.fields(ListQuery)
    running = await _running_devices(request)
    entry, failure = await _read_draft(request, ["devices", name], None)
    edits = entry is not None and entry["exists"]
    if not edits and name not in running and "HX-Request" not in request.request.headers:
        raise ApiError(404, f"there is no device {name}")
    tags, total = ([], 0) if query.part else await _tags(request, name, query, is_drafted=edits)
    device = _drafted(name, entry, running) if edits else running.get(name) or _not_running(name)
    return {
        "device": device,
        "diagnosis": await diagnose_outage(request, device=name) if device["level"] == "bad" else None,
        "actions": () if query.part else await request.fill("device-actions"),
        "tags": [{**tag, "address": _address(tag.get("keys", {}), entry)} if edits else tag for tag in tags],
        "query": query,
        "paging": query.pages(total),
        "edits": edits,
        "can_become_template": edits
        and not query.part
        and await _can_become_template(request, device["use"]),
        "is_removed": entry is not None and not edits and not device["discovered_by"],
        "failure": failure,
    }


async def show_templates(request: PageRequest) -> dict[str, Any]:
    """Return the values for the list of the draft's device templates, or for one with its tags."""
    query = request.fields(TemplateQuery)
    entry = (await _read_draft(request, ["templates", query.name], None))[0] if query.name else None
    if entry is not None and not entry["exists"]:
        entry = None
    page, failure = await _read_draft(
        request, ["templates", query.name, "tags"] if entry else ["templates"], query
    )
    return {
        "entry": entry,
        "defaults": {}
        if entry is None
        else _mapping(entry["template_defaults"]) | _mapping(_mapping(entry["value"]).get("defaults")),
        "rows": [{**row, "keys": _keys(row)} for row in page["entries"]] if page else [],
        "query": query,
        "paging": query.pages(page["total"] if page else 0, name=query.name),
        "failure": failure,
    }


async def _can_become_template(request: PageRequest, use: object) -> bool:
    """Return whether a device has no template. It may have a map."""
    template = (await _read_draft(request, ["templates", str(use)], None))[0] if use else None
    return not use or (template is not None and template["is_map"])


async def _tags(
    request: PageRequest, device: str, query: ListQuery, *, is_drafted: bool
) -> tuple[list[dict[str, Any]], int]:
    """Return one page of a device's tags, each with its `entry` in the draft and its live `row`."""
    page = (await _read_draft(request, ["devices", device, "tags"], query))[0] if is_drafted else None
    if page is None:
        found = find_tags(
            request.image, TagQuery(device=device, find=query.find, first=query.first, limit=ROWS_MAX)
        )
        return [{"name": row.tag.name, "row": row, "entry": None} for row in found.rows], found.count
    tags = [
        {
            "name": str(entry["key"]),
            "row": request.image.find(f"{device}/{entry['key']}"),
            "entry": entry,
            "keys": _keys(entry),
        }
        for entry in page["entries"]
    ]
    return tags, page["total"]


async def _read_draft(request: PageRequest, path: list[str], query: ListQuery | None) -> tuple[Any, str]:
    """Return a page of an engineer's draft, or None and the reason if the draft cannot be parsed."""
    if not request.visitor.may("engineer"):
        return None, ""
    fields = {"limit": 0} if query is None else {"limit": ROWS_MAX, "offset": query.first, "q": query.find}
    try:
        return await request.read(
            "/config/entries", query=urlencode({"path": json.dumps(path), **fields})
        ), ""
    except ApiError as error:
        if error.problem.status not in {403, 409, 422}:
            raise
        return None, str(error)


async def _running_devices(request: PageRequest) -> dict[str, dict[str, Any]]:
    status = await request.glance("/links")
    counts = Counter[str]()
    for group in () if request.image.catalogue is None else request.image.catalogue.groups:
        counts[group.device] += len(group.tags)
    devices = {name: {**_not_running(name), "state": "calculated"} for name in counts}
    for link in status["links"]:
        for device in link["devices"]:
            level, state = _STATES[device["state"]]
            reason = device.get("reason")
            if device.get("is_disabled"):
                level, state, reason = "disabled", "disabled", ""
            elif link["state"] != "up":
                level = "bad" if link["state"] == "down" else "uncertain"
                state, reason = f"link {link['state']}", link.get("reason")
            devices[device["name"]] = {
                **_not_running(device["name"]),
                "link": link["name"],
                "running_link": link["name"],
                "driver": link["driver"],
                "peer": link["peer"],
                "address": link["peer"],
                "level": level,
                "discovered_by": device.get("discovered_by", ""),
                "state": f"{state}: {reason}" if reason else state,
            }
    labels = status.get("device_labels", {})
    return {
        name: {**device, **labels.get(name, {}), "tag_count": counts[name]}
        for name, device in devices.items()
    }


def _not_running(name: str) -> dict[str, Any]:
    texts = dict.fromkeys(
        ("link", "running_link", "driver", "peer", "level", "change", "use", "discovered_by"), ""
    )
    texts |= {"address": "", "station": "", "description": ""}
    return {**texts, "name": name, "state": "not running", "tag_count": 0, "running_tags": 0}


def _drafted(name: str, entry: Mapping[str, Any], running: Mapping[str, dict[str, Any]]) -> dict[str, Any]:
    """Return a device as it is in the draft, with the state of the running one."""
    device, keys = running.get(name) or _not_running(name), _mapping(entry["value"])
    link = keys.get("link") or ""
    if name not in running and (count := sum(other["discovered_by"] == name for other in running.values())):
        device = {**device, "state": f"{format_count(count, 'device')} discovered"}
    return {
        **device,
        "link": link,
        "peer": device["peer"] if link in {"", device["link"]} else "",
        "address": entry["peer"] or (device["peer"] if link in {"", device["link"]} else ""),
        "station": entry["station"] or ("" if entry["state"] else device["station"]),
        "description": keys.get("description") or ("" if entry["state"] else device["description"]),
        "driver": entry["driver"] or "",
        "use": keys.get("use") or "",
        "discovered_by": "",
        "change": entry["state"],
        "is_disabled": entry["is_disabled"],
        "tag_count": entry["tag_count"] or 0,
        "running_tags": device["tag_count"],
        "state": "not applied yet" if name not in running and entry["state"] == "new" else device["state"],
    }


def _address(tag: Mapping[str, Any], device: Mapping[str, Any]) -> str:
    """Return a tag's expression, or its address with the device's keys filled in, such as `{index}`."""
    if tag.get("at") is None:
        return str(tag.get("expr", ""))
    keys = _mapping(device["value"])
    return re.sub(r"\{(\w+)\}", lambda match: str(keys.get(match[1], match[0])), str(tag["at"]))


def _keys(entry: Mapping[str, Any]) -> dict[str, Any]:
    return {**_mapping(entry["inherited"]), **_mapping(entry["value"])}


def _mapping(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}
