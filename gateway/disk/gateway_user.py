"""Root works in the gateway's folders as their owner, so a link there leads nowhere that he may not go."""

from __future__ import annotations

import contextlib
import os
import pwd
from collections.abc import Iterator
from pathlib import Path

import msgspec


class GatewayUser(msgspec.Struct, frozen=True):
    """As whom the gateway runs."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()

    @classmethod
    def of(cls, state: Path) -> GatewayUser:
        """The owner of this state. Raises `OSError`."""
        owner = state.stat()
        try:
            groups = os.getgrouplist(pwd.getpwuid(owner.st_uid).pw_name, owner.st_gid)
        except KeyError:  # a number without a name is in no group
            groups = []
        return cls(owner.st_uid, owner.st_gid, tuple(groups))

    @property
    def is_another(self) -> bool:
        """Whether this process is root and he is not."""
        return os.geteuid() == 0 and self.uid != 0

    @contextlib.contextmanager
    def acting(self) -> Iterator[None]:
        """The whole process has only his rights meanwhile, in all its threads."""
        if not self.is_another:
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
