"""`script/package`, as tests run it."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
ONE_TIME: Final = "1790000000"  # so that a commit between two builds does not date them differently


def build(output: Path, *options: str) -> Path:
    """Returns the folder `output`."""
    command = [ROOT / "script/package", "--output", output, *options]
    subprocess.run(command, env=os.environ | {"SOURCE_DATE_EPOCH": ONE_TIME}, check=True)
    return output


def the(folder: Path, pattern: str) -> Path:
    """The only file that matches."""
    (found,) = folder.glob(pattern)
    return found
