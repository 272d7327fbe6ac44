"""Opens files for a command that root runs, without lending root's rights to the gateway's user.

That user can create links in the state and in the configuration, and can name any path in a YAML file. So
each file is opened with that user's rights. Root's rights apply only inside those directories, and only if
the path has no link that the user could have made.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.parsing.bounded_read import use_opener
from gateway.disk.gateway_user import GatewayUser

DENIED: Final = (
    "the gateway's user has no permission to read it, and root does not follow that user's links or paths"
)
LINKS_MAX: Final = 40  # as in Linux
_PACKAGE: Final = Path(__file__).parent.parent  # contains the bundled device maps
STEP: Final = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC


class RootReads:
    """Opens the files of one gateway. For any user but root, it is `os.open`.

    It changes the rights of the whole process for a moment, so it is for commands, not for services.
    """

    def __init__(self, state: Path, config: Path | None = None) -> None:
        """`config` is the configuration directory or main file. Raises `OSError`."""
        self.user: Final = GatewayUser.from_state_dir(state) if state.exists() else GatewayUser(0, 0)
        self.denied: Final[dict[Path, None]] = {}  # in the order of the attempts
        self._base_dirs: Final = [_normal(state), _PACKAGE]
        self._credentials: Path | None = None
        if config is not None:
            config_dir = _normal(config if config.is_dir() else config.parent)
            self._base_dirs.append(config_dir)
            self._credentials = config_dir / CREDENTIALS

    @contextmanager
    def activate(self, *, with_credentials: bool = False) -> Iterator[None]:
        """Make the functions of `gateway.config.parsing.bounded_read` use `open`."""
        with use_opener(lambda path, flags: self.open(Path(path), flags, with_credentials=with_credentials)):
            yield

    def entries(self, directory: Path) -> list[Path]:
        """Return the sorted entries of a directory. Raises `OSError`, as `open` does."""
        descriptor = self.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC, with_credentials=True)
        try:
            return sorted(directory / name for name in os.listdir(descriptor))  # noqa: PTH208 - a descriptor
        finally:
            os.close(descriptor)

    def open(self, path: Path, flags: int, *, with_credentials: bool = False) -> int:
        """Return a descriptor. Raises `OSError`; `PermissionError` if only root's rights would open it.

        `with_credentials`: root's `credentials` may be read. Never set it for a file that is parsed or shown.
        """
        try:
            with self.user.acting():
                return os.open(path, flags)
        except PermissionError:
            if not self.user.needs_switch:
                raise
        absolute = _normal(path)
        base_dir = min(
            (base_dir for base_dir in self._base_dirs if absolute.is_relative_to(base_dir)), default=None
        )
        is_credential = self._credentials is not None and absolute.is_relative_to(self._credentials)
        descriptor = None
        if base_dir is not None and (with_credentials or not is_credential):
            try:
                descriptor = _open_below(base_dir, list(absolute.relative_to(base_dir).parts), flags)
            except OSError as error:
                raise OSError(error.errno, error.strerror, str(path)) from error
        if descriptor is None:
            self.denied[path] = None
            raise PermissionError(errno.EACCES, DENIED, str(path))
        return descriptor


def _normal(path: Path) -> Path:
    return Path(os.path.normpath(path.absolute()))


def _open_below(base_dir: Path, names: list[str], flags: int) -> int | None:
    """Open one path component at a time to prevent symlink races. Return None at an unsafe link."""
    opened = [os.open(base_dir, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)]
    folder, links = opened[0], 0
    try:
        while names:
            name = names.pop(0)
            opened.append(entry := os.open(name, STEP, dir_fd=folder))
            status = os.fstat(entry)
            if stat.S_ISLNK(status.st_mode):
                target, links = Path(os.readlink("", dir_fd=entry)), links + 1
                # A user who can write the folder can move a relative link, which changes its target.
                is_fixed = target.is_absolute() or is_root_controlled(folder)
                if status.st_uid != 0 or not is_fixed or links > LINKS_MAX:
                    return None
                names[:0] = target.parts
            elif names or stat.S_ISDIR(status.st_mode):
                folder = entry
            else:
                return _open_file(folder, name, flags)
        return os.open(".", flags, dir_fd=folder)
    finally:
        for descriptor in opened:
            os.close(descriptor)


def _open_file(folder: int, name: str, flags: int) -> int | None:
    """Open a file in `folder`. Return None if it is a hard link that another user may have created."""
    descriptor = os.open(name, flags | os.O_NOFOLLOW, dir_fd=folder)
    if os.fstat(descriptor).st_nlink > 1 and not is_root_controlled(folder) and not _protects_hard_links():
        os.close(descriptor)
        return None
    return descriptor


def is_root_controlled(folder: int) -> bool:
    """Return whether only root can change the entries of a directory."""
    status = os.fstat(folder)
    return status.st_uid == 0 and not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def _protects_hard_links() -> bool:
    """Return whether the kernel refuses hard links to a file that the caller cannot read and write."""
    try:
        return Path("/proc/sys/fs/protected_hardlinks").read_bytes().strip() == b"1"
    except OSError:
        return False
