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
from gateway.pipeline.plan.changes.returning_writes import returning_writes, write_consequences

OUTLINE_MEMBER: Final = f"{STATE}/{OUTLINE}"


def attach_restored_outline(member: bytes, state: Path) -> list[str]:
    """Mark the outline in `state` as restored, with the backup's if that has stopped bridges.

    `member` is empty if the backup has no outline. Return any warnings.
    """
    file = AtomicFile(RealFileSystem(), state / OUTLINE)
    saved = member.partition(b"\n")[2]  # without the checksum of `AtomicFile`: the backup has its own
    try:
        local = file.read() or b""
        holds = msgspec.structs.replace(read_holds(local), is_restored=True)
        if read_holds(saved).bridges:
            holds = msgspec.structs.replace(holds, restored=saved)
        file.write(local.removesuffix(appended_to(local)) + msgspec.msgpack.encode(holds))
        names = returning_writes(Change(unpack(local), unpack(saved)), holds.detached) if saved else []
    except (StorageError, ValueError, msgspec.MsgspecError) as error:
        risks = (
            "bridges that were stopped at the time of the backup may start, and a removed `write` may return"
        )
        return [f"{risks}, so check their units and your writable tags: {error}"]
    return [one_line(entry) for entry in write_consequences(names)]
