"""What `gateway cluster` asks of a running gateway, and how its answers look."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import NoReturn
from urllib.parse import quote

import msgspec

from gateway.cluster.api import PATH, Applied, ChangeView, KeysView, KeyView
from gateway.cluster.cli.watch import line
from gateway.cluster.embedded.birth import DIRECTORY
from gateway.cluster.wire.commands import VALUE_BYTES_MAX
from gateway.core.errors import GatewayError
from gateway.pipeline.views.source import ClusterView
from gateway.terminal.control_client import call
from gateway.terminal.http_client import usual_state
from gateway.terminal.text import echo


def show(state: Path | None) -> list[str]:
    """The cluster, a line for each member."""
    view = msgspec.json.decode(call("GET", PATH, state, {}), type=ClusterView)
    if view.state == "outside":
        reached = view.reason or "the store is reached"
        return [f"{view.name}: this gateway is no member, and has a copy of {view.keys} keys: {reached}"]
    if view.state == "stopped":
        return [f"{view.name}: member {view.member} takes no part: {view.reason}"]
    lead = "nobody leads" if view.leader is None else f"member {view.leader} leads"
    fail = {0: "no member may fail", 1: "one member may fail"}.get(
        view.survives, f"{view.survives} members may fail"
    )
    lines = [
        f"{view.name}: {lead} (term {view.term}), {fail}",
        f"{view.keys} keys at revision {view.revision}; {view.applied} of {view.committed} entries here",
        *([f"this member: {view.reason}"] if view.reason else []),
        "",
    ]
    for member in view.members:
        marks: list[str] = [member.role]
        if member.number == view.leader:
            marks.append("leads")
        if member.number == view.member:
            marks.append(f"this one, {view.state}" if view.state == "quarantined" else "this one")
        elif not member.is_connected:
            marks.append(member.trouble or "not reached")
        lines.append(f"  {member.number:>3}  {member.address:<24} {', '.join(marks)}")
    return lines


def get_key(key: str, state: Path | None) -> str:
    """The value of a key. Raises `GatewayError` where there is none."""
    found = _get(key, state)
    _warn_of_age(found)
    return found.value or ""


def _get(key: str, state: Path | None) -> KeyView:
    found = msgspec.json.decode(call("GET", f"{PATH}/keys/{quote(key, safe='')}", state, {}), type=KeyView)
    if found.value is None:
        raise GatewayError(f"there is no key {key}")
    return found


def get_keys(prefix: str, state: Path | None) -> list[str]:
    """A line for each key that begins so, as `gateway cluster watch` prints them.

    Raises `GatewayError` where there is none.
    """
    found = _list(prefix, state)
    _warn_of_age(found.keys[0])
    lines = [line(ChangeView(revision=one.revision, key=one.key, value=one.value)) for one in found.keys]
    if not found.is_all and found.keys[0].age_s:
        lines.append("these are the copies that this gateway has: the store may hold more")
    elif not found.is_all:
        lines.append(f"… and more: these are the first {len(lines)}; ask for a longer beginning")
    return lines


def _warn_of_age(found: KeyView) -> None:
    if found.age_s:
        echo(f"the store is not reached: this is {found.age_s:.0f} s old", err=True)


def _list(prefix: str, state: Path | None) -> KeysView:
    found = msgspec.json.decode(call("GET", f"{PATH}/keys", state, {"prefix": prefix}), type=KeysView)
    if not found.keys:
        raise GatewayError(f"no key begins with {prefix}" if prefix else "the store is empty")
    return found


def get_json(key: str, state: Path | None) -> list[str]:
    """An object for each key, on its line. Raises `GatewayError` where there is none."""
    if not key.endswith("*"):
        found: tuple[KeyView, ...] = (_get(key, state),)
    else:
        listed = _list(key[:-1], state)
        if not listed.is_all:
            raise GatewayError(
                f"more keys begin with {key[:-1]!r} than fit an answer: ask for a longer beginning"
            )
        found = listed.keys
    return [msgspec.json.encode(one).decode() for one in found]


def _too_large(name: str) -> NoReturn:
    raise GatewayError(f"{name}: is larger than {VALUE_BYTES_MAX} bytes, the most that a key holds")


def put_key(key: str, value: str, state: Path | None) -> str:
    """Set a key; what became of it. Raises `GatewayError`."""
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise GatewayError("the value is no text in UTF-8") from None
    if size > VALUE_BYTES_MAX:
        _too_large("the value")
    return change("PUT", f"/keys/{key}", state, value=value)


def change(method: str, below: str, state: Path | None, **fields: str) -> str:
    """What became of a change."""
    return said(msgspec.json.decode(call(method, PATH + quote(below), state, fields), type=Applied))


def said(done: Applied) -> str:
    """For people."""
    return f"{done.done}, revision {done.revision}" if done.revision else done.done


def save_snapshot(file: Path, state: Path | None) -> str:
    """Have one written, and copy it."""
    change("PUT", "", state, do="snapshot")
    home = usual_state() if state is None else state
    found = sorted((home / DIRECTORY / "snapshots").glob("*.snapshot"))
    if not found:
        raise GatewayError("the gateway says that it wrote a snapshot, and there is none")
    shutil.copyfile(found[-1], file)
    return f"{file}: {file.stat().st_size} bytes"
