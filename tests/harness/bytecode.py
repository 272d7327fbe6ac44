"""Carries compiled modules from one clone to the next, which would otherwise compile them all again.

Usage: `python bytecode.py save|restore FILE`, at the top of the clone. A module is restored only if its
source is the same. This includes the libraries, and the tests as pytest rewrites them.
"""

from __future__ import annotations

import argparse
import marshal
import os
import struct
import tempfile
from collections.abc import Iterator
from importlib.util import MAGIC_NUMBER, source_hash
from pathlib import Path
from typing import Final

_HEADER_BYTES: Final = 16  # PEP 552
_CHECKED_HASH: Final = MAGIC_NUMBER + struct.pack("<I", 3)
_SKIPPED: Final = {".git", ".built", "build", "node_modules"}


def _source_of(compiled: Path) -> Path:
    return compiled.parent.with_name(f"{compiled.name.partition('.')[0]}.py")


def _timestamp_header(source: Path) -> bytes:
    status = source.stat()
    return MAGIC_NUMBER + struct.pack("<III", 0, int(status.st_mtime) & 0xFFFFFFFF, status.st_size)


def _compiled_files(top: Path) -> Iterator[Path]:
    for folder, folders, files in os.walk(top):
        folders[:] = set(folders) - _SKIPPED
        if folder.endswith("/__pycache__"):
            yield from (Path(folder, name) for name in files if name.endswith(".pyc"))


def save(top: Path, file: Path) -> None:
    """Replace `file` with the compiled modules below `top` that are up to date."""
    modules = {}
    for compiled in _compiled_files(top):
        if (source := _source_of(compiled)).is_file():
            data, digest = compiled.read_bytes(), source_hash(source.read_bytes())
            if data.startswith((_timestamp_header(source), _CHECKED_HASH + digest)):
                modules[str(compiled.relative_to(top))] = digest, data
    file.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=file.parent, delete=False) as unfinished:
        marshal.dump(modules, unfinished)
        unfinished.flush()
        os.fsync(unfinished.fileno())
    Path(unfinished.name).replace(file)


def restore(top: Path, file: Path) -> None:
    """Add the compiled modules that `top` lacks. The hash of a source also depends on Python's version."""
    modules = marshal.loads(file.read_bytes()) if file.exists() else {}
    for name, (digest, data) in modules.items():
        source = _source_of(compiled := top / name)
        if compiled.exists() or not source.is_file() or source_hash(source.read_bytes()) != digest:
            continue
        header = data[:_HEADER_BYTES] if data.startswith(_CHECKED_HASH) else _timestamp_header(source)
        compiled.parent.mkdir(exist_ok=True)
        unfinished = compiled.with_suffix(".unfinished")
        unfinished.write_bytes(header + data[_HEADER_BYTES:])
        unfinished.replace(compiled)


def main() -> None:
    """Run the action that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["save", "restore"])
    parser.add_argument("file", type=Path)
    arguments = parser.parse_args()
    (save if arguments.action == "save" else restore)(Path.cwd(), arguments.file)


if __name__ == "__main__":
    main()
