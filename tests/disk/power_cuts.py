"""A file system that loses power at a chosen step."""

from __future__ import annotations

from typing import Any

from gateway.disk.filesystem import RealFileSystem


class PowerCut(BaseException):
    """Nothing of ours may catch it."""


class DyingFileSystem(RealFileSystem):
    """The how manieth change is not made any more."""

    def __init__(self, at: int) -> None:
        self.left = at

    def __getattribute__(self, name: str) -> Any:
        if name in {"create", "rename", "unlink"}:
            self.left -= 1
            if self.left == 0:
                raise PowerCut
        return super().__getattribute__(name)
