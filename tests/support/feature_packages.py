"""Installs features for a test: in this process, or for the processes that a test starts."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib import invalidate_caches
from pathlib import Path
from textwrap import dedent

from gateway.config.plugins.features import ENTRY_POINTS, features

ROOT = Path(__file__).parents[2]


def write_package(folder: Path, name: str, files: Mapping[str, str]) -> None:
    """Write the package `outside_NAME` with its entry point, as pip installs it."""
    for relative, text in {"__init__.py": "", **files}.items():
        path = folder / f"outside_{name}" / relative
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(dedent(text))
    write_metadata(folder, f"outside_{name}", {name: f"outside_{name}.feature:FEATURE"})


def write_metadata(folder: Path, distribution: str, entry_points: Mapping[str, str]) -> None:
    """Write the metadata that makes these entry points visible."""
    info = folder / f"{distribution}-1.0.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {distribution}\nVersion: 1.0\n")
    lines = [f"{name} = {value}" for name, value in entry_points.items()]
    (info / "entry_points.txt").write_text("\n".join([f"[{ENTRY_POINTS}]", *lines, ""]))


@contextmanager
def on_path(folder: Path) -> Iterator[None]:
    """Let this process find the packages in a folder."""
    sys.path.insert(0, str(folder))
    invalidate_caches()
    features.cache_clear()
    try:
        yield
    finally:
        sys.path.remove(str(folder))
        for name in [name for name in sys.modules if name.startswith("outside_")]:
            del sys.modules[name]
        features.cache_clear()


def project_without(folder: Path, missing: str) -> Path:
    """Mirror the project in symbolic links, without the directory `missing`. Return the mirror."""
    source, mirror = ROOT, folder
    for part in Path(missing).parts:
        mirror.mkdir(parents=True)
        for entry in source.iterdir():
            if entry.name != part:
                (mirror / entry.name).symlink_to(entry)
        source, mirror = source / part, mirror / part
    assert source.is_dir()
    return folder
