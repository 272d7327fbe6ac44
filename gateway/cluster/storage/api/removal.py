"""The requests for moving a member's chunks, adopting all chunks, and moving the store to another engine."""

from __future__ import annotations

from typing import Final

import msgspec

MOVE_PATH: Final = "/objects/move"  # the body is the member's number
ADOPT_PATH: Final = "/sites/adopt-chunks"  # the control socket forwards everything under /sites
RUNNING_PATH: Final = "/sites/running-storage"  # the gateway responds itself, so the platform may be stopped


class RunningStorage(msgspec.Struct, frozen=True, kw_only=True):
    """What `gateway cluster move` must know about the running gateway."""

    cluster: str
    member: int
    socket: str  # of the embedded store
    engine: str  # empty for the embedded store
    has_sites: bool
    is_on_probation: bool


class MoveProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a move. Repeat the request until it is done or has an error."""

    moved: int = 0  # chunks that existed nowhere else
    is_done: bool = False
    error: str = ""
    left: int = 0  # with an S3 store: chunks that are still on the member's disk
