"""The requests with which a gateway has its storage process move a member's chunks, or adopt all chunks."""

from __future__ import annotations

from typing import Final

import msgspec

MOVE_PATH: Final = "/objects/move"  # the body is the member's number
ADOPT_PATH: Final = "/sites/adopt-chunks"  # the control socket forwards everything under /sites


class MoveProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a move. Repeat the request until it is done or has an error."""

    moved: int = 0  # chunks that existed nowhere else
    is_done: bool = False
    error: str = ""
