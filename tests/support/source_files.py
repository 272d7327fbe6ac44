"""List and parse the project's Python files."""

from __future__ import annotations

import ast
import shutil
import subprocess
from collections.abc import Iterable
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@cache
def project_files() -> tuple[Path, ...]:
    """Return the project's files: those that git would commit, or all files if this is not a git checkout."""
    command = ["git", "-C", str(ROOT), "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, capture_output=True, check=False) if shutil.which("git") else None
    if listed is not None and listed.returncode == 0:
        names: Iterable[Path] = (ROOT / name for name in listed.stdout.decode().split("\0") if name)
    else:
        names = (path for path in ROOT.rglob("*") if not any(part.startswith(".") for part in path.parts))
    return tuple(sorted(path for path in names if path.is_file()))


@cache
def text_of(path: Path) -> str | None:
    """Return the file's text, or None for a binary file."""
    data = path.read_bytes()
    return None if b"\0" in data[:8192] else data.decode(errors="replace")


def python_files(*folders: str) -> list[Path]:
    """Return the project's modules below these folders."""
    return [
        path
        for path in project_files()
        if path.suffix == ".py"
        and path.relative_to(ROOT).as_posix().startswith(tuple(f"{f}/" for f in folders))
    ]


@cache
def sources() -> dict[str, str]:
    """Return the text of each module of the product, by its relative path."""
    return {
        str(path.relative_to(ROOT)): path.read_text()
        for package in ("gateway", "drivers", "firmware_bridge")
        for path in (ROOT / package).rglob("*.py")
    }


def files_with(words: Iterable[str], files: Iterable[Path]) -> list[Path]:
    """Return the files that contain any of the words. This is much faster than parsing all files."""
    return [path for path in files if any(word in (text_of(path) or "") for word in words)]


def module_name(path: Path) -> str:
    return ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")


def tree_of(path: Path) -> ast.Module:
    """Parse a file. The result is not cached, because the trees of all files take half a gigabyte."""
    return ast.parse(path.read_text(), filename=str(path))
