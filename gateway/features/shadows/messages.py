"""The JSON encoding of shadow messages.

A client that keeps no version vector can still set desired values with `{"desired": {…}}`. A full message is:

{"from": "gw-1/9f2c1b", "has": {"gw-1/9f2c1b": 1766500000123, "cloud": 1766499990000}, "changes": [{"by":
"cloud", "at": 1766499990000, "desired": {"sp": 80}, "removed": ["desired/mode"]}]}
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from gateway.core.crdt.replica import PATH_CHARACTERS_MAX, Change, ReplicaUpdate
from gateway.pipeline.translate.command_value import InvalidPayloadError, describe_input, parse_json

PARTS: Final = ("desired", "reported", "quality", "delta", "documents")
"""The possible first segments of a path.

They hold desired values, reported values, qualities that are not good, the reasons for differences, and
shared documents.
"""
NUMBER_MAX: Final = 2**53  # integers below this are exact in every JSON parser
SITES_MAX: Final = 64
SITE_CHARACTERS_MAX: Final = 128
FORMAT: Final = 1
# a smaller timestamp is probably in seconds: in ms it would be 1973 or earlier
SECONDS_MAX: Final = 100_000_000_000
ALL_DESIRED: Final = "desired/"
"""The entry in `DesiredChange.removed` that removes all desired values."""


class DesiredChange(msgspec.Struct, frozen=True, kw_only=True):
    """A change of desired values from a client that keeps no version vector.

    `at_ms` is the client's timestamp, or None if it sent none.
    """

    values: Mapping[str, Any]
    removed: tuple[str, ...] = ()
    at_ms: int | None = None


class ShadowMessageError(ValueError):
    """A shadow message is invalid and is ignored completely. The text is meant for users."""


def encode_update(update: ReplicaUpdate) -> bytes:
    """Encode a replica update as compact JSON."""
    message: dict[str, Any] = {"from": update.sender, "has": update.seen}
    if update.after and update.paths:
        message["after"] = update.after
    if update.upto is not None:
        message["upto"] = update.upto
    if update.is_everything:
        message["everything"] = True
    if update.has_heard_all:
        message["heard"] = True
    groups: dict[tuple[int, str], dict[str, Any]] = {}
    for path, changes in update.paths.items():
        for change in changes:
            by = {} if change.site == update.sender else {"by": change.site}
            group = groups.setdefault((change.number, change.site), {**by, "at": change.number})
            part, _, name = path.partition("/")
            if change.is_removed:
                group.setdefault("removed", []).append(path)
            else:
                group.setdefault(part, {})[name] = change.value
    if groups:
        message["changes"] = [group for _, group in sorted(groups.items())]
    return msgspec.json.encode(message)


def decode_object(payload: bytes) -> dict[str, Any]:
    """Parse a JSON object that the state file can store. Raises `ShadowMessageError`."""
    try:
        message = parse_json(payload.removeprefix(b"\xef\xbb\xbf"))  # some editors add a byte order mark
    except InvalidPayloadError as error:
        raise ShadowMessageError(str(error)) from None
    if not isinstance(message, dict):
        raise ShadowMessageError(
            f'found {describe_input(message)}, expected an object such as {{"desired": {{"sp": 80}}}}'
        )
    _check_storable(message)
    return message


def decode(payload: bytes) -> ReplicaUpdate | DesiredChange:
    """Parse a shadow message. Raises `ShadowMessageError`."""
    message = decode_object(payload)
    version = message.get("format", FORMAT)
    if version != FORMAT:
        raise ShadowMessageError(
            f"found format {describe_input(version)}, expected {FORMAT}: the message is too new for "
            "this gateway"
        )
    return _parse_update(message) if "from" in message else _parse_desired_change(message)


def _check_storable(message: dict[str, Any]) -> None:
    """Reject JSON that parses but cannot be stored in the state file.

    One such value would fail every save.
    """
    try:
        msgspec.json.encode(message)
    except UnicodeEncodeError:
        raise ShadowMessageError("found an unpaired surrogate in a string, expected valid Unicode") from None


def _parse_update(message: dict[str, Any]) -> ReplicaUpdate:
    """Parse a full replica update. Unknown keys are ignored, as a later version may add some."""
    paths: dict[str, list[Change]] = {}
    for group in _list(message.get("changes", []), "changes"):
        if not isinstance(group, dict):
            raise ShadowMessageError(f"changes: found {describe_input(group)}, expected an object with at")
        site, number = _site(group.get("by", message["from"]), "by"), _number(group.get("at"), "at")
        for part in PARTS:
            for name, value in _object(group.get(part, {}), part).items():
                paths.setdefault(_path(part, name), []).append(Change(site, number, value))
        for path in _list(group.get("removed", []), "removed"):
            part, _, name = path.partition("/") if isinstance(path, str) else ("", "", "")
            paths.setdefault(_path(part, name), []).append(Change(site, number, is_removed=True))
    for path, changes in paths.items():
        if len({change.site for change in changes}) < len(changes):
            raise ShadowMessageError(f"{path}: found two changes from the same site, expected one")
    seen = _parse_version_vector(message.get("has"), "has")
    if late := [change for changes in paths.values() for change in changes if not change.is_covered_by(seen)]:
        raise ShadowMessageError(
            f"has: the version vector does not cover change {late[0].number} of site {late[0].site}"
        )
    return ReplicaUpdate(
        sender=_site(message["from"], "from"),
        seen=seen,
        after=_parse_version_vector(message.get("after", {}), "after"),
        paths={path: tuple(sorted(changes, key=_order)) for path, changes in paths.items()},
        upto=None if "upto" not in message else _number(message["upto"], "upto"),
        is_everything=message.get("everything") is True,
        has_heard_all=message.get("heard") is True,
    )


def _parse_desired_change(message: dict[str, Any]) -> DesiredChange:
    for key in message:
        if key not in {"desired", "t", "format"}:
            hint = ", which only the gateway may set" if key in PARTS else ""
            raise ShadowMessageError(f"found {describe_input(key)}{hint}, expected desired and optionally t")
    if "desired" not in message:
        raise ShadowMessageError("found no desired, expected an object with the desired values")
    at_ms = None if "t" not in message else _number(message["t"], "t")
    if at_ms is not None and at_ms < SECONDS_MAX:
        raise ShadowMessageError(f"t: found {at_ms}, which may be seconds, expected ms since 1970")
    if message["desired"] is None:
        return DesiredChange(values={}, removed=(ALL_DESIRED,), at_ms=at_ms)
    desired = {
        _path("desired", name): value for name, value in _object(message["desired"], "desired").items()
    }
    return DesiredChange(
        values={path: value for path, value in desired.items() if value is not None},
        removed=tuple([path for path, value in desired.items() if value is None]),
        at_ms=at_ms,
    )


def _order(change: Change) -> tuple[int, str]:
    return change.number, change.site


def _object(value: Any, key: str) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ShadowMessageError(f"{key}: found {describe_input(value)}, expected an object")
    return value


def _list(value: Any, key: str) -> Iterable[Any]:
    if not isinstance(value, list):
        raise ShadowMessageError(f"{key}: found {describe_input(value)}, expected a list")
    return value


def _path(part: str, name: str) -> str:
    path = f"{part}/{name}"
    if part not in PARTS or not name or len(path) > PATH_CHARACTERS_MAX or not name.isprintable():
        expected = f"{' or '.join(PARTS)} and a name of at most {PATH_CHARACTERS_MAX} characters"
        raise ShadowMessageError(f"found {describe_input(path)}, expected {expected}")
    return path


def _parse_version_vector(value: Any, key: str) -> dict[str, int]:
    sites = _object(value, key)
    if len(sites) > SITES_MAX:
        raise ShadowMessageError(f"{key}: found {len(sites)} sites, expected at most {SITES_MAX}")
    return {_site(site, key): _number(number, f"{key}: {site}") for site, number in sites.items()}


def _site(value: Any, key: str) -> str:
    if not isinstance(value, str) or not 0 < len(value) <= SITE_CHARACTERS_MAX or not value.isprintable():
        raise ShadowMessageError(f"{key}: found {describe_input(value)}, expected the name of a site")
    return value


def _number(value: Any, key: str) -> int:
    if isinstance(value, float) and value.is_integer():  # some encoders write integers as floats
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < NUMBER_MAX:
        raise ShadowMessageError(
            f"{key}: found {describe_input(value)}, expected an integer of ms since 1970"
        )
    return value
