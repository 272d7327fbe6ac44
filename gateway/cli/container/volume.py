"""The container's only writable directory: its layout, and its preparation at each start."""

from __future__ import annotations

import contextlib
import errno
import logging
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.config.permissions import describe_os_error
from gateway.config.starter import MAIN_FILE, starter
from gateway.core.errors import StorageError
from gateway.disk.durable import replacing
from gateway.disk.failed_disk import disk_errno
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.memory_card import is_on_memory_card
from gateway.disk.running_gateways import create_registry

_log = logging.getLogger("gateway.container")


class Volume:
    """The paths in the volume."""

    def __init__(self, root: Path) -> None:
        self.root: Final = root
        self.config: Final = root / "config"
        self.state: Final = root / "state"
        self.temporary: Final = root / ".tmp"  # $TMPDIR, as the root file system is read-only
        self.health_socket: Final = root / ".health"

    @contextlib.contextmanager
    def opened(self, listen: str) -> Iterator[None]:
        """Lock the volume against other containers, and create what is missing. Raises `StorageError`.

        A new configuration has its console at `listen`. If a configured volume's disk has failed, the gateway
        applies `journal: on_failure`.
        """
        with contextlib.ExitStack() as stack:
            try:
                self.root.mkdir(parents=True, exist_ok=True)
                stack.callback(RealFileSystem().lock(self.root / ".lock").close)
                self._prepare_directories()
                if not os.path.lexists(self.config / MAIN_FILE):
                    self._write_starter(listen)
            except OSError as error:
                if disk_errno(error) is None or not os.path.lexists(self.config / MAIN_FILE):
                    raise self.error(error) from error
                _log.error("the volume has failed", extra={"reason": str(self.error(error))})
            yield

    def scratch_directories(self) -> tuple[Path, Path]:
        """Return $TMPDIR and $GATEWAY_REGISTRY, in memory if the volume has failed. Raises `StorageError`."""
        if os.access(self.temporary, os.W_OK):
            return self.temporary, self.temporary / "gateways"
        try:
            registry = create_registry()
        except OSError as error:
            raise StorageError(f"cannot write to {self.temporary}, nor to its substitute: {error}") from error
        return registry, registry

    def error(self, error: OSError) -> StorageError:
        """Return the exception for a failure to write to the volume."""
        is_described = error.errno == errno.EACCES or not error.filename
        where = "" if is_described else f"{error.filename}: "
        return StorageError(f"cannot use the volume {self.root}: {where}{describe_os_error(error, 'write')}")

    def reopen_console(self, listen: str) -> bool:
        """After a factory reset, which binds the console to loopback, restore the address `listen`.

        Return whether the configuration has changed. Raises `OSError`.
        """
        file = self.config / MAIN_FILE
        if not file.is_file() or file.is_symlink() or file.read_bytes() != self._starter(""):
            return False
        self._write_starter(listen)
        return True

    def _prepare_directories(self) -> None:
        for directory in (self.config, self.state, self.temporary):
            directory.mkdir(exist_ok=True)
        # the directory itself stays, as a full disk may have no room for a new one
        for entry in self.temporary.iterdir():
            if entry.is_dir() and not entry.is_symlink():
                shutil.rmtree(entry)
            else:
                entry.unlink()

    def _starter(self, listen: str) -> bytes:
        return starter(listen, is_on_card=is_on_memory_card(self.state))

    def _write_starter(self, listen: str) -> None:
        file = self.config / MAIN_FILE
        with replacing(file, file.with_suffix(".new").open("wb")) as draft:
            draft.write(self._starter(listen))
        _log.info("wrote a starter configuration", extra={"file": str(file)})
