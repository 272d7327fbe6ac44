"""News as JSON. Whoever tells nothing of what he has seen can still say what he wants: `{"desired": {…}}`.

{"from": "gw-1/9f2c1b", "has": {"gw-1/9f2c1b": 1766500000123, "cloud": 1766499990000},
 "changes": [{"by": "cloud", "at": 1766499990000, "desired": {"sp": 80}, "removed": ["desired/mode"]}]}
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from gateway.core.replica import PATH_CHARACTERS_MAX, Change, News
from gateway.pipeline.translate.command_value import Refused, described, parse_json

PARTS: Final = ("desired", "reported", "quality", "delta", "documents")
"""What a path begins with: what is wanted, what is there, why a value is not good, what still differs.

Shared documents have a part of their own.
"""
NUMBER_MAX: Final = 2**53  # what every reader of JSON takes exactly
SITES_MAX: Final = 64
SITE_CHARACTERS_MAX: Final = 128
# Limit (Shadows): Nesting levels of JSON in a message for a shadow.
# Beyond: The message is refused and changes nothing.
LEVELS_MAX: Final = 200
FORMAT: Final = 1
SECONDS_MAX: Final = 100_000_000_000  # a time in ms below it is of 1973 or before
ALL_DESIRED: Final = "desired/"
"""In `DesiredChange.removed`: nothing at all is wanted any more."""


class DesiredChange(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants who numbers nothing. `at_ms`: when he said so; None where he does not tell."""

    values: Mapping[str, Any]
    removed: tuple[str, ...] = ()
    at_ms: int | None = None


class WrongMessage(ValueError):
    """What came is neither; the text is for people. Nothing of it is used."""


def encode_news(news: News) -> bytes:
    """As JSON, as short as can still be read."""
    said: dict[str, Any] = {"from": news.sender, "has": news.seen}
    if news.after and news.paths:
        said["after"] = news.after
    if news.upto is not None:
        said["upto"] = news.upto
    if news.is_everything:
        said["everything"] = True
    if news.has_heard_all:
        said["heard"] = True
    groups: dict[tuple[int, str], dict[str, Any]] = {}
    for path, changes in news.paths.items():
        for one in changes:
            by = {} if one.site == news.sender else {"by": one.site}
            group = groups.setdefault((one.number, one.site), {**by, "at": one.number})
            part, _, name = path.partition("/")
            if one.is_removed:
                group.setdefault("removed", []).append(path)
            else:
                group.setdefault(part, {})[name] = one.value
    if groups:
        said["changes"] = [group for _, group in sorted(groups.items())]
    return msgspec.json.encode(said)


def decode(payload: bytes) -> News | DesiredChange:
    """What a message says. Raises `WrongMessage`."""
    try:
        said = parse_json(payload.removeprefix(b"\xef\xbb\xbf"))  # as some editors save a file
    except (Refused, RecursionError) as error:
        raise WrongMessage(str(error) or "found lists in lists without end") from None
    if not isinstance(said, dict):
        raise WrongMessage(f'found {described(said)}, expected an object such as {{"desired": {{"sp": 80}}}}')
    _check_storable(said)
    version = said.get("format", FORMAT)
    if version != FORMAT:
        raise WrongMessage(
            f"found format {described(version)}, which is newer than this gateway: it knows {FORMAT}"
        )
    return _news(said) if "from" in said else _desired_change(said)


def _check_storable(said: dict[str, Any]) -> None:
    """Refuse what the parser accepts but the state file cannot hold. One such value would fail every save."""
    level: list[Any] = [said]
    for _ in range(LEVELS_MAX):
        inner = (one for outer in level for one in (outer.values() if isinstance(outer, dict) else outer))
        level = [one for one in inner if isinstance(one, dict | list)]
        if not level:
            break
    else:
        raise WrongMessage(f"found JSON nested too deeply, expected at most {LEVELS_MAX} levels")
    try:
        msgspec.json.encode(said)
    except UnicodeEncodeError:
        raise WrongMessage("found an unpaired surrogate in a string, expected valid Unicode") from None


def _news(said: dict[str, Any]) -> News:
    """Keys that a later version may add are left alone."""
    paths: dict[str, list[Change]] = {}
    for group in _list(said.get("changes", []), "changes"):
        if not isinstance(group, dict):
            raise WrongMessage(f"changes: found {described(group)}, expected an object with at")
        site, number = _site(group.get("by", said["from"]), "by"), _number(group.get("at"), "at")
        for part in PARTS:
            for name, value in _object(group.get(part, {}), part).items():
                paths.setdefault(_path(part, name), []).append(Change(site, number, value))
        for path in _list(group.get("removed", []), "removed"):
            part, _, name = path.partition("/") if isinstance(path, str) else ("", "", "")
            paths.setdefault(_path(part, name), []).append(Change(site, number, is_removed=True))
    for path, changes in paths.items():
        if len({one.site for one in changes}) < len(changes):
            raise WrongMessage(f"{path}: found two last changes of one site, expected one")
    seen = _seen(said.get("has"), "has")
    if late := [one for changes in paths.values() for one in changes if not one.is_in(seen)]:
        raise WrongMessage(f"has: found less than the change {late[0].number} of {late[0].site}")
    return News(
        sender=_site(said["from"], "from"),
        seen=seen,
        after=_seen(said.get("after", {}), "after"),
        paths={path: tuple(sorted(changes, key=_order)) for path, changes in paths.items()},
        upto=None if "upto" not in said else _number(said["upto"], "upto"),
        is_everything=said.get("everything") is True,
        has_heard_all=said.get("heard") is True,
    )


def _desired_change(said: dict[str, Any]) -> DesiredChange:
    for key in said:
        if key not in {"desired", "t", "format"}:
            why = ", which the gateway alone tells" if key in PARTS else ""
            raise WrongMessage(
                f"found {described(key)}{why}, expected desired, with t where its time matters"
            )
    if "desired" not in said:
        raise WrongMessage("found no desired, expected the values that are wanted")
    at_ms = None if "t" not in said else _number(said["t"], "t")
    if at_ms is not None and at_ms < SECONDS_MAX:
        raise WrongMessage(f"t: found {at_ms}, which may be seconds, expected ms since 1970")
    if said["desired"] is None:
        return DesiredChange(values={}, removed=(ALL_DESIRED,), at_ms=at_ms)
    desired = {_path("desired", name): value for name, value in _object(said["desired"], "desired").items()}
    return DesiredChange(
        values={path: value for path, value in desired.items() if value is not None},
        removed=tuple([path for path, value in desired.items() if value is None]),
        at_ms=at_ms,
    )


def _order(change: Change) -> tuple[int, str]:
    return change.number, change.site


def _object(found: Any, key: str) -> dict[str, Any]:
    if not isinstance(found, dict):
        raise WrongMessage(f"{key}: found {described(found)}, expected an object")
    return found


def _list(found: Any, key: str) -> Iterable[Any]:
    if not isinstance(found, list):
        raise WrongMessage(f"{key}: found {described(found)}, expected a list")
    return found


def _path(part: str, name: str) -> str:
    path = f"{part}/{name}"
    if part not in PARTS or not name or len(path) > PATH_CHARACTERS_MAX or not name.isprintable():
        expected = f"{' or '.join(PARTS)} and a name of at most {PATH_CHARACTERS_MAX} characters"
        raise WrongMessage(f"found {described(path)}, expected {expected}")
    return path


def _seen(found: Any, key: str) -> dict[str, int]:
    sites = _object(found, key)
    if len(sites) > SITES_MAX:
        raise WrongMessage(f"{key}: found {len(sites)} sites, expected at most {SITES_MAX}")
    return {_site(site, key): _number(number, f"{key}: {site}") for site, number in sites.items()}


def _site(found: Any, key: str) -> str:
    if not isinstance(found, str) or not 0 < len(found) <= SITE_CHARACTERS_MAX or not found.isprintable():
        raise WrongMessage(f"{key}: found {described(found)}, expected the name of a site")
    return found


def _number(found: Any, key: str) -> int:
    if isinstance(found, float) and found.is_integer():  # as some write whole numbers
        found = int(found)
    if isinstance(found, bool) or not isinstance(found, int) or not 0 <= found < NUMBER_MAX:
        raise WrongMessage(f"{key}: found {described(found)}, expected ms since 1970, a whole number")
    return found
