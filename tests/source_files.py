"""List and parse the project's Python files."""

from __future__ import annotations

import ast
import subprocess
from collections.abc import Iterable
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


@cache
def project_files() -> tuple[Path, ...]:
    """Every text file that belongs to the project: what git would commit, or all of a plain folder."""
    listed = subprocess.run(
        ["git", "-C", str(ROOT), "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        capture_output=True,
        check=False,
    )
    if listed.returncode == 0:
        names: Iterable[Path] = (ROOT / name for name in listed.stdout.decode().split("\0") if name)
    else:
        names = (path for path in ROOT.rglob("*") if not any(part.startswith(".") for part in path.parts))
    return tuple(sorted(path for path in names if path.is_file()))


@cache
def text_of(path: Path) -> str | None:
    """The file's text; None where it is not text."""
    data = path.read_bytes()
    return None if b"\0" in data[:8192] else data.decode(errors="replace")


def python_files(*folders: str) -> list[Path]:
    """The project's modules below these folders."""
    return [
        path
        for path in project_files()
        if path.suffix == ".py"
        and path.relative_to(ROOT).as_posix().startswith(tuple(f"{f}/" for f in folders))
    ]


def files_with(words: Iterable[str], files: Iterable[Path]) -> list[Path]:
    """Those whose text has any of the words: to parse all takes a while."""
    return [path for path in files if any(word in (text_of(path) or "") for word in words)]


def module_name(path: Path) -> str:
    return ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")


def tree_of(path: Path) -> ast.Module:
    """Not kept: the trees of all files take half a gigabyte."""
    return ast.parse(path.read_text(), filename=str(path))
