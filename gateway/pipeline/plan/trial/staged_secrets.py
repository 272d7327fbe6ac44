"""Makes unsaved secrets available to a dry run, whose drivers and uplinks read secrets from files."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec

from gateway.config.credentials import FOLDER
from gateway.config.kinds import Kinds
from gateway.core.errors import StorageError
from gateway.disk.state_directory import CONFIGURATION
from gateway.pipeline.plan.kinds import kinds


@contextlib.contextmanager
def staged_kinds(state: Path, instead: Mapping[Path, bytes | None]) -> Iterator[Kinds]:
    """Yield the `Kinds` for a configuration with the files `instead` replaced. Blocks.

    Entries in the folder of the console's secrets are written to a private folder, which exists until the
    block ends. Raises `StorageError`.
    """
    folder = (state / FOLDER).absolute()
    secrets = {
        path.name: data for path, data in instead.items() if path.parent == folder and data is not None
    }
    site_kinds = kinds(state=state, instead=instead)
    if not secrets:
        yield site_kinds
        return
    import tempfile  # imported lazily: rarely needed

    parent = state.absolute() / CONFIGURATION  # backups treat everything in it as secret
    with contextlib.ExitStack() as stack:
        try:
            parent.mkdir(parents=True, exist_ok=True)
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="staged-", dir=parent)))
            for name, data in secrets.items():
                (directory / name).touch(0o600)
                (directory / name).write_bytes(data)
        except OSError as error:
            raise StorageError(f"{parent}: cannot be written: {error.strerror or error}") from error
        yield msgspec.structs.replace(site_kinds, staged_secrets={name: directory / name for name in secrets})
