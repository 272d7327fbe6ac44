"""Helpers that run `script/package` for the tests."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
BUILD_EPOCH: Final = (
    "1790000000"  # fixed, so that a commit between two builds does not change their timestamps
)


def build(output: Path, *options: str) -> Path:
    """Run `script/package` and return the folder `output`."""
    command = [ROOT / "script/package", "--output", output, *options]
    subprocess.run(command, env=os.environ | {"SOURCE_DATE_EPOCH": BUILD_EPOCH}, check=True)
    return output


def only_match(folder: Path, pattern: str) -> Path:
    """Return the only file in `folder` that matches `pattern`."""
    (path,) = folder.glob(pattern)
    return path
