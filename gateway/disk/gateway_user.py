"""Lets root act as the owner of the gateway's folders, so that a symlink there cannot escalate privileges."""

from __future__ import annotations

import contextlib
import os
import pwd
from collections.abc import Iterator
from pathlib import Path

import msgspec


class GatewayUser(msgspec.Struct, frozen=True):
    """The Unix user and groups that the gateway runs as."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()

    @classmethod
    def from_state_dir(cls, state: Path) -> GatewayUser:
        """Return the owner of the state directory. Raises `OSError`."""
        owner = state.stat()
        try:
            groups = os.getgrouplist(pwd.getpwuid(owner.st_uid).pw_name, owner.st_gid)
        except KeyError:  # a uid without a passwd entry has no supplementary groups
            groups = []
        return cls(owner.st_uid, owner.st_gid, tuple(groups))

    @property
    def needs_switch(self) -> bool:
        """Whether this process runs as root while the gateway's user is not root."""
        return os.geteuid() == 0 and self.uid != 0

    @contextlib.contextmanager
    def acting(self) -> Iterator[None]:
        """Switch from root to this user's effective ids within the block. Affects all threads."""
        if not self.needs_switch:
            yield
            return
        group, groups = os.getegid(), os.getgroups()
        os.setgroups(self.groups)
        os.setegid(self.gid)
        os.seteuid(self.uid)
        try:
            yield
        finally:
            os.seteuid(0)
            os.setegid(group)
            os.setgroups(groups)
