"""The instructions with which a map makes a FHIR destination merge a transaction entry instead of replacing
the resource.

A map writes the key `update` next to `request`. In the Bundle it becomes a link of the entry, which is valid
FHIR without any extension. Receivers that do not know the link see an ordinary conditional update.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final, TypeAlias
from urllib.parse import quote_plus, unquote

from gateway.pipeline.translate.steps import to_text

KEY: Final = "update"
RELATION: Final = "urn:edge-gateway:update"
NEW: Final = "new"
"""The instruction with which a step marks a conditional update whose resource the server does not have.

It is sent as a conditional create, so that it cannot replace a later version if it is delayed.
"""
_ESCAPES: Final = tuple(quote_plus(chr(code), safe=":/,") for code in range(128))
_CACHED_LENGTH_MAX: Final = 4096

BundleEntry: TypeAlias = dict[str, Any]
Instructions: TypeAlias = Mapping[str, list[str]]


def with_encoded_instructions(entry: BundleEntry) -> BundleEntry:
    """Return the entry with its key `update` turned into a link."""
    instructions = entry.get(KEY)
    if not isinstance(instructions, dict):
        return entry
    pairs = [(name, to_text(value)) for name, values in instructions.items() for value in _flatten(values)]
    query = "&".join([f"{_encoded(name)}={_encoded(value)}" for name, value in pairs])
    link = {"relation": RELATION, "url": f"{RELATION}:{query}"}
    rest = {name: value for name, value in entry.items() if name != KEY}
    return {**rest, "link": [*_links(entry), link]}


def update_instructions(entry: object) -> dict[str, list[str]]:
    """Return what the map wrote under `update`, each value as a list of strings."""
    return {name: values.copy() for name, values in shared_instructions(entry).items()}


def shared_instructions(entry: object) -> Instructions:
    """Return the instructions without copying them. The caller must not modify the lists."""
    for link in _links(entry):
        if _is_instruction_link(link):
            url = str(link.get("url"))
            return _parse_cached(url) if len(url) <= _CACHED_LENGTH_MAX else _parse(url)
    return {}


def with_instructions(entry: BundleEntry, instructions: Instructions) -> BundleEntry:
    """Return the entry with other instructions."""
    return with_encoded_instructions({**without_instructions(entry), KEY: dict(instructions)})


def condition_of(entry: BundleEntry, type_: str) -> str:
    """Return the condition of an entry that creates or updates a resource of this type, if any."""
    request, resource = entry.get("request"), entry.get("resource")
    if (
        not isinstance(request, dict)
        or not isinstance(resource, dict)
        or resource.get("resourceType") != type_
    ):
        return ""
    return str(request.get("ifNoneExist") or str(request.get("url")).partition("?")[2])


def has_instructions(entry: object) -> bool:
    """Return whether the entry had the key `update`."""
    return any(map(_is_instruction_link, _links(entry)))


def without_instructions(entry: BundleEntry) -> BundleEntry:
    """Return the entry as it is sent to a server."""
    if not has_instructions(entry):
        return entry
    others = [link for link in _links(entry) if not _is_instruction_link(link)]
    rest = {name: value for name, value in entry.items() if name != "link"}
    return {**rest, "link": others} if others else rest


def _encoded(text: str) -> str:
    """Return what `urlencode` writes with the safe characters `:/,`. That is several times slower."""
    return text.translate(_ESCAPES) if text.isascii() else quote_plus(text, safe=":/,")


def _parse(url: str) -> Instructions:
    """Return what `parse_qs` returns. That is several times slower."""
    parsed: dict[str, list[str]] = {}
    for pair in url.removeprefix(f"{RELATION}:").replace("+", " ").replace("%7C", "|").split("&"):
        name, _, value = pair.partition("=")
        if value:
            parsed.setdefault(unquote(name), []).append(unquote(value))
    return parsed


_parse_cached: Final = lru_cache(maxsize=128)(_parse)  # matching reads each entry's instructions many times


def _flatten(value: object) -> list[Any]:
    return [leaf for item in value for leaf in _flatten(item)] if isinstance(value, list) else [value]


def _links(entry: object) -> list[Any]:
    links = entry.get("link") if isinstance(entry, dict) else None
    return links if isinstance(links, list) else []


def _is_instruction_link(link: object) -> bool:
    return isinstance(link, dict) and link.get("relation") == RELATION
