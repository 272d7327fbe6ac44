"""A file system that loses power at a chosen step."""

from __future__ import annotations

from typing import Any

from gateway.disk.filesystem import RealFileSystem


class PowerCut(BaseException):
    """A simulated power failure. Product code must not catch it."""


class DyingFileSystem(RealFileSystem):
    """A file system that raises `PowerCut` instead of performing change number `at`."""

    def __init__(self, at: int) -> None:
        self.left = at

    def __getattribute__(self, name: str) -> Any:
        if name in {"create", "rename", "unlink"}:
            self.left -= 1
            if self.left == 0:
                raise PowerCut
        return super().__getattribute__(name)
