"""Tells the next start about a restore that has kept this machine's outline."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from gateway.change.packed import appended_to, unpack
from gateway.change.plan_text import one_line
from gateway.core.changes.change_plan import Change
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import OUTLINE
from gateway.features.backup.layout import STATE
from gateway.pipeline.plan.changes.holds import read_holds
from gateway.pipeline.plan.changes.returning_writes import (
    WriteFacts,
    moved_writes,
    returning_writes,
    write_consequences,
)

OUTLINE_MEMBER: Final = f"{STATE}/{OUTLINE}"
_UNNAMED: Final = (
    "a tag whose `write` or address the backup brings back is inhibited: after the start, `gateway release` "
    "lists such tags"
)


def attach_restored_outline(member: bytes, state: Path, writes: WriteFacts | None) -> list[str]:
    """Mark the outline in `state` as restored, with the backup's if that has stopped bridges.

    `member` is empty if the backup has no outline. `writes` are from the restored files, if they could be
    checked. Return any warnings.
    """
    file = AtomicFile(RealFileSystem(), state / OUTLINE)
    saved = member.partition(b"\n")[2]  # without the checksum of `AtomicFile`: the backup has its own
    try:
        local = file.read() or b""
        holds = msgspec.structs.replace(read_holds(local), is_restored=True)
        if read_holds(saved).bridges:
            holds = msgspec.structs.replace(holds, restored=saved)
        file.write(local.removesuffix(appended_to(local)) + msgspec.msgpack.encode(holds))
        change = Change(unpack(local), unpack(saved)) if saved else None
        if change is None or not (writes or change.new(WriteFacts)):
            return [_UNNAMED]
        names = sorted(
            moved_writes(change.succession).union(returning_writes(change, holds.detached, writes))
        )
    except (StorageError, ValueError, msgspec.MsgspecError) as error:
        risks = (
            "bridges that were stopped at the time of the backup may start, and a removed `write` may return"
        )
        return [f"{risks}, so check their units and your writable tags: {error}"]
    return [one_line(entry) for entry in write_consequences(names)]
