"""Small releases and drivers for tests."""

from __future__ import annotations

import json
import platform
import sys
import zipfile
from collections.abc import Mapping
from pathlib import Path

SERIES = f"{sys.version_info[0]}.{sys.version_info[1]}"
PRINTS_VERSION = "import sys\nprint({version!r}, *sys.argv[1:])\n"


def write_release(
    folder: Path,
    version: str,
    *,
    program: str = "",
    formats: Mapping[str, tuple[int, int]] | None = None,
) -> Path:
    """Write the modules of a release, in the layout that `describe_release` and `Releases.prepare` expect.

    `program` is the code that `python -m gateway` runs. By default it prints its version and its arguments.
    """
    (folder / "gateway").mkdir(parents=True)
    (folder / "gateway/__init__.py").write_text("")
    (folder / "gateway/__main__.py").write_text(program or PRINTS_VERSION.format(version=version))
    about = {"version": version, "machine": platform.machine(), "python": SERIES, "formats": formats or {}}
    (folder / "edge-gateway.json").write_text(json.dumps(about))
    return folder


def write_wheel(path: Path, files: Mapping[str, str]) -> Path:
    """Write a wheel that contains `files`."""
    with zipfile.ZipFile(path, "w") as wheel:
        for name, text in files.items():
            wheel.writestr(name, text)
    return path
