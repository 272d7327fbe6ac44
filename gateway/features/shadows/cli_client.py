"""Asks a running gateway about its shadows, and words its answers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.features.shadows.api import PATH, Shadows, ShadowView, text_of
from gateway.terminal.control_client import Refused, call
from gateway.terminal.text import table

_MISSING: Final = "this gateway shares nothing: see `sync` in its configuration"


def listed(state: Path | None, *, as_json: bool, only_differing: bool) -> Iterator[str]:
    """A line for each tag. Raises `GatewayError`."""
    found = msgspec.json.decode(call("GET", PATH, state, {}, missing=_MISSING), type=Shadows).tags
    tags = [one for one in found if one.delta or not only_differing]
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in tags)
    elif not tags:
        yield "every device shows what is wanted"
    else:
        yield from table([("NAME", "DESIRED", "REPORTED", "DELTA"), *map(_row, tags)])


def _row(one: ShadowView) -> tuple[str, ...]:
    reported = text_of(one.reported) or one.quality
    return one.name, " or ".join(map(text_of, one.choices)) or text_of(one.desired), reported, one.delta


def ask(action: str, names: Sequence[str], state: Path | None) -> tuple[list[str], tuple[str, ...]]:
    """Have something done, one tag after the other: what is so now, and why some were refused."""
    lines, refused = [], list[str]()
    for text in names:
        name, equals, value = text.partition("=")
        fields = {"do": action, "name": name, **({"value": value} if equals else {})}
        try:
            done = msgspec.json.decode(call("PUT", PATH, state, fields, missing=_MISSING), type=Shadows)
        except Refused as error:
            refused.append(str(error))
            continue
        lines += [_said(one) for one in done.tags]
        if not done.tags:
            lines.append(f"{name}: " + (f"{value} counts" if value else "nothing is wanted any more"))
        refused += done.refused
    return lines, tuple(refused)


def _said(one: ShadowView) -> str:
    if one.desired is None:
        return f"{one.name}: nothing is wanted any more"
    return f"{one.name} is set to {text_of(one.desired)}"
