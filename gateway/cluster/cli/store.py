"""Sends the requests of `gateway cluster` to a running gateway, and formats the responses."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NoReturn
from urllib.parse import quote

import msgspec

from gateway.cluster.api import MOVED, PATH, PAUSED_COPY, STILL_MOVING, Applied, ChangeView, KeysView, KeyView
from gateway.cluster.cli.storage_requests import request_sites
from gateway.cluster.cli.watch import format_change
from gateway.cluster.embedded.member_record import DIRECTORY
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX
from gateway.cluster.membership.absence import unlisted_warnings
from gateway.cluster.wire.commands import VALUE_BYTES_MAX
from gateway.config.parsing.denials import checked_glob
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count
from gateway.pipeline.views.source import ClusterView, MemberView
from gateway.terminal.control_client import ControlRequestError, call
from gateway.terminal.http_client import default_state_dir
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo

SNAPSHOT_TIMEOUT_S: Final = 120.0  # for a large store on a slow disk


class ProgramsKeyError(GatewayError):
    """A key is not in the embedded store, or only as an old copy, and programs use another store."""

    def __init__(self, text: str, *, has_moved: bool) -> None:
        super().__init__(text)
        self.has_moved = has_moved


def show_status(state: Path | None) -> None:
    """Print the cluster's status, with a line for each member."""
    view = msgspec.json.decode(call("GET", PATH, state, {}), type=ClusterView)
    emit(view, *_status_lines(view))


def _status_lines(view: ClusterView) -> list[str]:
    if view.state == "outside":
        reached = view.reason or "the store is reachable"
        keys = format_count(view.keys, "key")
        return [
            *_external_lines(view),
            f"{view.name}: this gateway is not a member, and caches {keys}: {reached}",
        ]
    if view.state == "stopped":
        return [f"{view.name}: member {view.member} is not participating: {view.reason}"]
    leader_text = "no leader" if view.leader is None else f"the leader is member {view.leader}"
    is_own = any(store.holds == "keys" and store.is_in_use for store in view.external)
    included = " including metadata" if view.objects is not None or view.external else ""
    lines = [
        *_external_lines(view),
        (
            f"{view.name}{', only the store of the gateways themselves' if is_own else ''}: "
            f"{leader_text} (term {view.term}), failures tolerated: {view.survives}"
        ),
        (
            f"{format_count(view.keys, 'key')}{included} at revision {view.revision}; "
            f"{view.applied} of {view.committed} entries applied here; size: {view.size_bytes / 1e6:.1f} MB"
        ),
        *_object_lines(view),
        *unlisted_warnings(view.unlisted),
        *([f"this member: {view.reason}"] if view.reason else []),
        "",
    ]
    for member in view.members:
        marks: list[str] = [member.role]
        if member.number == view.leader:
            marks.append("leader")
        if member.number == view.member:
            marks.append(f"this gateway, {view.state}" if view.state == "quarantined" else "this gateway")
        elif not member.is_connected:
            marks.append(member.trouble or "unreachable")
        if member.chunks:
            marks.append(format_count(member.chunks, "chunk"))
        marks += _release_marks(member)
        lines.append(f"  {member.number:>3}  {member.address:<24} {', '.join(marks)}")
    return lines


def _external_lines(view: ClusterView) -> Iterator[str]:
    for store in view.external:
        tolerated = "" if store.survives is None else f", failures tolerated: {store.survives}"
        if store.is_in_use:
            yield f"programs keep their {store.holds} in {store.name}{tolerated}"
        else:
            yield f"programs do not use {store.name}"
        yield from (f"  {text}" for text in (store.trouble, store.move) if text)


def _release_marks(member: MemberView) -> list[str]:
    duplicate = [f"a duplicate runs at {member.duplicate}"] if member.duplicate else []
    return [*duplicate, f"version {member.version or 'unknown'}"]


def _object_lines(view: ClusterView) -> list[str]:
    """Return the lines about the copies of objects and their repair."""
    objects = view.objects
    if objects is None:
        return []
    if objects.copies is None:
        return [f"objects: {objects.trouble}"]
    state = "no copy is missing"
    if objects.missing:
        state = f"repair has made {objects.repaired} of {objects.repaired + objects.missing} missing copies"
    elif objects.lost_chunks:
        state = "the readable ones have all their copies"
    lines = [f"objects (copies: {objects.copies}): {'; '.join(filter(None, (state, objects.trouble)))}"]
    if objects.lost_chunks:
        lost = format_count(objects.lost_chunks, "chunk")
        lines.append(f"lost: {lost} of {', '.join(objects.lost)}; `gateway cluster verify` lists all objects")
    if objects.used_bytes is not None and objects.free_bytes is not None:
        used, free = objects.used_bytes / 1e6, objects.free_bytes / 1e6
        lines.append(f"disk space for objects on this gateway: {used:,.1f} MB used, {free:,.1f} MB free")
    return lines


def remove_member(member: int, state: Path | None) -> str:
    """Remove a member, showing the progress while its objects are moved. Return the result."""
    fields = {"do": "remove", "member": str(member)}
    while True:
        try:  # each request waits for a few seconds
            return format_result(msgspec.json.decode(call("PUT", PATH, state, fields), type=Applied))
        except ControlRequestError as error:
            if error.code != STILL_MOVING:
                raise
            echo(str(error).partition(". ")[0], err=True)


def get_key(key: str, state: Path | None) -> str:
    """Return the value of a key. Raises `GatewayError` if it does not exist."""
    view = _get(key, state)
    show_notice(view)
    _warn_of_age(view)
    if view.may_be_stale:
        echo(PAUSED_COPY, err=True)
    return view.value or ""


def _read(key: str, state: Path | None) -> KeyView:
    try:
        return msgspec.json.decode(call("GET", f"{PATH}/keys/{quote(key, safe='')}", state, {}), type=KeyView)
    except ControlRequestError as error:
        if error.code == MOVED:
            raise ProgramsKeyError(str(error), has_moved=True) from None
        raise


def show_notice(result: KeyView | KeysView | Applied) -> None:
    """Print the note that programs use another store, if a result has it."""
    if result.notice:
        echo(f"note: {result.notice}", err=True)


def _get(key: str, state: Path | None) -> KeyView:
    view = _read(key, state)
    if view.value is None and view.may_be_stale:
        if not view.member:  # the read through the cache has asked the site to resume the copy
            raise GatewayError(f"{key} is not in this site's paused copy: try again later")
        try:
            request_sites("POST", "/fetch", state, [key.encode()])
        except GatewayError as error:
            raise GatewayError(
                f"{key} is not in this site's paused copy, and cannot be fetched: {error}"
            ) from error
        view = _read(key, state)
    if view.value is None and view.notice:
        raise ProgramsKeyError(f"key {key} does not exist ({view.notice})", has_moved=False)
    if view.value is None:
        raise GatewayError(f"key {key} does not exist")
    return view


def get_keys(prefix: str, state: Path | None) -> list[str]:
    """Return a line for each key with a prefix, in the format of `gateway cluster watch`.

    Raises `GatewayError` if there is no such key.
    """
    listing = _list(prefix, state)
    _warn_of_age(listing.keys[0])
    lines = [
        format_change(ChangeView(revision=view.revision, key=view.key, value=view.value))
        for view in listing.keys
    ]
    if _lacks_uncached_keys(listing):
        lines.append("these are only the cached keys: the store may have more")
    elif not listing.is_all:
        lines.append(f"… and more: these are the first {len(lines)}; use a longer prefix")
    return lines


def _lacks_uncached_keys(listing: KeysView) -> bool:
    return not listing.is_all and listing.keys[0].age_s > 0 and len(listing.keys) < RESULT_KEYS_MAX


def _warn_of_age(view: KeyView) -> None:
    if view.age_s:
        echo(f"the store is unreachable or slow: this cached copy is {view.age_s:.0f} s old", err=True)


def _list(prefix: str, state: Path | None) -> KeysView:
    listing = msgspec.json.decode(call("GET", f"{PATH}/keys", state, {"prefix": prefix}), type=KeysView)
    show_notice(listing)
    if listing.may_be_stale:
        echo(f"{PAUSED_COPY} or lack keys", err=True)
    if not listing.keys and not listing.is_all:
        raise GatewayError(f"the store is unreachable or slow, and no cached key begins with {prefix!r}")
    if not listing.keys:
        raise GatewayError(f"no key begins with {prefix}" if prefix else "the store is empty")
    return listing


def get_json(key: str, state: Path | None) -> list[str]:
    """Return one JSON line per matching key. Raises `GatewayError` if there is none."""
    if not key.endswith("*"):
        views: tuple[KeyView, ...] = (_get(key, state),)
    else:
        listed = _list(key[:-1], state)
        if _lacks_uncached_keys(listed):
            raise GatewayError(
                f"the store is unreachable or slow, and the cache may lack keys that begin with {key[:-1]!r}"
            )
        if not listed.is_all:
            raise GatewayError(f"too many keys begin with {key[:-1]!r} for one response: use a longer prefix")
        views = listed.keys
    return [msgspec.json.encode(view).decode() for view in views]


def _too_large(name: str) -> NoReturn:
    raise GatewayError(f"{name} is larger than the limit of {VALUE_BYTES_MAX} bytes per key")


def put_key(key: str, value: str, state: Path | None) -> str:
    """Set a key, and return a message with the result. Raises `GatewayError`."""
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise GatewayError("the value is not valid UTF-8 text") from None
    if size > VALUE_BYTES_MAX:
        _too_large("the value")
    return change("PUT", f"/keys/{key}", state, value=value)


def change(method: str, below: str, state: Path | None, **fields: str) -> str:
    """Send a change request, and return a message with the result."""
    return format_result(msgspec.json.decode(call(method, PATH + quote(below), state, fields), type=Applied))


def format_result(done: Applied) -> str:
    """Format the result of a change, and print its notice."""
    show_notice(done)
    return f"{done.done}, revision {done.revision}" if done.revision else done.done


def save_snapshot(file: Path, state: Path | None) -> str:
    """Make the gateway write a snapshot, and copy it to `file`. Warn if programs use another store."""
    from gateway.cluster.programs_store import snapshot_warning  # the other commands do not need it

    shutil.copyfile(write_snapshot(state), file)
    for store in msgspec.json.decode(call("GET", PATH, state, {}), type=ClusterView).external:
        if store.holds == "keys" and store.is_in_use:
            echo(snapshot_warning(store.name), err=True)
    return f"{file}: {file.stat().st_size} bytes"


def write_snapshot(state: Path | None) -> Path:
    """Make the gateway write a snapshot, and return its file."""
    call("PUT", PATH, state, {"do": "snapshot"}, timeout_s=SNAPSHOT_TIMEOUT_S)
    state_dir = default_state_dir() if state is None else state
    snapshots = checked_glob(state_dir / DIRECTORY / "snapshots", "*.snapshot", GatewayError)
    if not snapshots:
        raise GatewayError("the gateway reported that it wrote a snapshot, but no snapshot file was found")
    return snapshots[-1]
