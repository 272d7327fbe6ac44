"""Validation of a webhook's `headers` and `body` templates."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from gateway.config.parsing.scalars import did_you_mean, format_choices, format_value
from gateway.core.errors import PathPart, Problem

PLACEHOLDER: Final = re.compile(r"\{(\w+)\}")
PLACEHOLDERS: Final = (
    *("subject", "text", "priority", "level", "count", "more", "link"),
    *("gateway", "site", "time", "id", "type", "alarms"),
)
TOKEN: Final = "{token}"  # noqa: S105 - a placeholder

_HEADER_NAME: Final = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")  # RFC 9110 §5.6.2
_RESERVED_HEADERS: Final = frozenset(
    {"content-length", "transfer-encoding", "webhook-id", "webhook-timestamp", "webhook-signature"}
)
_JSON_START: Final = re.compile(r'\s*(\[\s*)?\{\s*"')


def template_problems(headers: Mapping[str, str], body: object, *, has_token: bool) -> Iterator[Problem]:
    """Yield the errors in the templates, with paths relative to the recipient."""
    for name, value in headers.items():
        path = ("headers", name)
        if not _HEADER_NAME.fullmatch(name):
            yield Problem(path, f"the header name {format_value(name)}", "letters, digits and hyphens")
        elif name.lower() in _RESERVED_HEADERS:
            yield Problem(path, f"the header {name}", "no such header: the gateway sets it")
        if not value.isprintable():
            yield Problem(path, "a line break or control character", "one line of text")
        if TOKEN in value and not has_token:
            yield Problem(path, f"{TOKEN} without token_file", "token_file: the file with the token")
        yield from _unknown_placeholders(value, path, (*PLACEHOLDERS[:-1], "token"))
    if isinstance(body, str):
        # Values are not escaped in a string, so an alarm's text could change the structure of other formats.
        types = [value for name, value in headers.items() if name.lower() == "content-type"]
        if _JSON_START.match(body) or any(
            not content_type.lower().startswith("text/plain") for content_type in types
        ):
            expected = "a mapping or list for JSON, without quotes around it; a string is sent as text/plain"
            yield Problem(("body",), "a string that is not plain text", expected)
    elif body is not None and not isinstance(body, dict | list):
        yield Problem(("body",), format_value(body), "a mapping, a list or a string")
    yield from _body_problems(body, ("body",))


def _body_problems(node: object, path: tuple[PathPart, ...]) -> Iterator[Problem]:
    if isinstance(node, str):
        yield from _unknown_placeholders(node, path, PLACEHOLDERS)
    elif isinstance(node, list):
        for index, item in enumerate(node):
            yield from _body_problems(item, (*path, index))
    elif isinstance(node, dict):
        for key, item in node.items():
            if item is None and key in PLACEHOLDERS and len(node) == 1:  # YAML reads {text} as a mapping
                yield Problem(path, f"{{{key}}} without quotes", f'"{{{key}}}"')
            elif not isinstance(key, str):
                yield Problem(path, f"the key {key}", "a key in quotes")
            else:
                yield from _body_problems(item, (*path, key))
    elif isinstance(node, float) and not math.isfinite(node):
        yield Problem(path, str(node), "a finite number")


def _unknown_placeholders(
    text: str, path: tuple[PathPart, ...], allowed: Collection[str]
) -> Iterator[Problem]:
    for name in PLACEHOLDER.findall(text):
        if name not in allowed:
            listed = format_choices([f"{{{placeholder}}}" for placeholder in allowed])
            yield Problem(path, f"unknown placeholder {{{name}}}", f"{listed}{did_you_mean(name, allowed)}")
