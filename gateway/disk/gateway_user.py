"""Lets root act as the owner of the gateway's folders, so that a symlink there cannot escalate privileges."""

from __future__ import annotations

import contextlib
import grp
import os
import pwd
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.state_directory import is_installed

DROP_INS: Final = Path("/etc/systemd/system/edge-gateway.service.d")  # where `systemctl edit` writes


class GatewayUser(msgspec.Struct, frozen=True):
    """The Unix user and groups that the gateway runs as."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()

    @classmethod
    def from_state_dir(cls, state: Path) -> GatewayUser:
        """Return the owner of the state directory, with the groups that its service has. Raises `OSError`."""
        owner = state.stat()
        try:
            groups = os.getgrouplist(pwd.getpwuid(owner.st_uid).pw_name, owner.st_gid)
        except KeyError:  # a uid without a passwd entry has no supplementary groups
            groups = []
        groups += _groups_of_drop_ins() if is_installed(state) else []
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


def _groups_of_drop_ins() -> list[int]:
    """Return the groups that a site has added to the unit, such as ssl-cert. See systemd.exec(5)."""
    names: list[str] = []
    for path in sorted(DROP_INS.glob("*.conf")):
        try:
            lines = path.read_text(errors="replace").splitlines()
        except OSError:  # a broken link, which systemd skips, or a caller that is not root
            continue
        for key, _, value in (line.partition("=") for line in lines):
            if key.strip() == "SupplementaryGroups":
                names = [*names, *value.split()] if value.strip() else []
    groups = []
    for name in names:
        with contextlib.suppress(KeyError):  # an unknown group grants nothing
            groups.append(int(name) if name.isdecimal() else grp.getgrnam(name).gr_gid)
    return groups
