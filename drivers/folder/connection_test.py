"""The console's test of folders. It checks permissions, and neither lists nor creates files."""

from __future__ import annotations

import asyncio
import os
import stat
from pathlib import Path
from typing import Final

from drivers.folder.config import FolderSource
from gateway.core.contracts.connection_test import ConnectionTest, Tester, no_claims
from gateway.core.errors import LinkError


async def _test(test: ConnectionTest) -> None:
    test.steps.begin("Directory")
    path, is_source = Path(test.model.path), isinstance(test.model, FolderSource)
    await asyncio.to_thread(_check, path, is_source=is_source)  # a network share may hang
    test.steps.passed(f"the gateway may {'read and remove' if is_source else 'create'} files in {path}")


def _check(path: Path, *, is_source: bool) -> None:
    try:
        if not stat.S_ISDIR(path.stat().st_mode):
            raise LinkError(f"{path} is not a directory")
        is_read_only = os.statvfs(path).f_flag & os.ST_RDONLY
    except FileNotFoundError:
        raise LinkError(f"{path} does not exist: create it, or mount its disk") from None
    except OSError as error:
        raise LinkError(f"{path}: {error.strerror}") from error
    if is_read_only:
        raise LinkError(f"{path} is read-only for the gateway: add `ReadWritePaths={path}` to its service")
    if not os.access(path, os.W_OK | os.X_OK | (os.R_OK if is_source else 0)):
        raise LinkError(f"the gateway's user may not {'read and ' if is_source else ''}write {path}")


TESTER: Final = Tester(run=_test, claims=no_claims)
