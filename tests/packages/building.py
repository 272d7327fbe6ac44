"""Helpers that run `script/package` for the tests. As a program, it prints the path of the Debian package."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
BUILD_EPOCH: Final = "1790000000"


def build(output: Path, *options: str) -> Path:
    """Run `script/package` and return the folder `output`."""
    command = [ROOT / "script/package", "--output", output, *options]
    subprocess.run(
        command, env=os.environ | {"SOURCE_DATE_EPOCH": BUILD_EPOCH}, stdout=subprocess.DEVNULL, check=True
    )
    return output


def shared_debian_files() -> Path:
    """Return the folder with the default Debian package and its SBOM. Rebuild them if a source changed."""
    folder = ROOT / "build/test-packages" / Path(os.environ.get("PYTHON") or "default").name
    folder.mkdir(parents=True, exist_ok=True)
    files, stamp = folder / "files", folder / "sources"
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        digest = _source_digest()
        if not stamp.exists() or stamp.read_text() != digest:
            stamp.unlink(missing_ok=True)
            if files.exists():
                shutil.rmtree(files)
            build(files, "--fast")
            stamp.write_text(digest)
    return files


def _source_digest() -> str:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!tests", ":!bench"]
    names = sorted(subprocess.check_output(command, cwd=ROOT, text=True).split("\0"))
    times = [(name, (ROOT / name).stat().st_ctime_ns) for name in names if (ROOT / name).is_file()]
    return hashlib.sha256(repr((sys.version, times)).encode()).hexdigest()


def only_match(folder: Path, pattern: str) -> Path:
    """Return the only file in `folder` that matches `pattern`."""
    (path,) = folder.glob(pattern)
    return path


if __name__ == "__main__":
    print(only_match(shared_debian_files(), "*.deb"))
