"""Bytes of an update of a real release, beside `rsync -z` and the whole release.

A release is laid out as `script/package` does it: the libraries of locks/package.txt, our code, all compiled.
It needs the repository's history, and pip's access to its index.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from bench.rig import ROOT, RigError
from gateway.fleet.content.tree import tree_of

NEW_COMMIT = "c7d9616a"
OLDER_LIBRARIES = (
    "cryptography==50.0.0",
    "pydantic==2.14.1",
    "pydantic-core==2.50.1",
    "uvicorn==0.56.0",
    "starlette==1.10.0",
    "urllib3==2.7.0",
)
# What a gateway runs before the update: our code, and the libraries that differ from the lock.
UPDATES = {
    "ordinary": (f"{NEW_COMMIT}~100", OLDER_LIBRARIES),
    "small": (f"{NEW_COMMIT}~10", ()),
    "large": ("d5359e1d", OLDER_LIBRARIES),
}
SITE = "lib/python3/site-packages"


def _libraries(folder: Path) -> Path:
    site = folder / "libraries"
    _pip(site, "--require-hashes", "-r", str(ROOT / "locks" / "package.txt"))
    _compile(site)
    return site


def _release(folder: Path, libraries: Path, commit: str, older: tuple[str, ...]) -> Path:
    site = folder / SITE
    shutil.copytree(libraries, site)
    (folder / "bin").mkdir()
    (folder / "bin" / "python").symlink_to(f"/usr/bin/python3.{sys.version_info.minor}")
    for requirement in older:
        for record in site.glob(f"{requirement.partition('==')[0].replace('-', '_')}-*.dist-info"):
            shutil.rmtree(record)
    if older:
        _pip(site, "--upgrade", *older)
    code = _run("git", "-C", str(ROOT), "archive", commit, "gateway", "drivers", "firmware_bridge")
    _run("tar", "-x", "--no-same-permissions", "-C", str(site), data=code)
    _compile(site)
    # The best case for rsync: equal files have equal times, so it need not look into them.
    for entry in tree_of(folder).files:
        os.utime(folder / entry.path, (0, int(entry.sha256[:7], 16)))
    return folder


def _pip(site: Path, *what: str) -> None:
    options = ("--quiet", "--only-binary=:all:", "--no-compile", "--no-deps", "--target", str(site))
    _run(sys.executable, "-m", "pip", "install", *options, *what)
    shutil.rmtree(site / "bin", ignore_errors=True)  # commands of libraries


def _compile(site: Path) -> None:
    """Only what is not compiled yet, so that equal sources stay equal in every release."""
    sources = [
        str(path)
        for path in sorted(site.rglob("*.py"))
        if not (path.parent / "__pycache__" / f"{path.stem}.{sys.implementation.cache_tag}.pyc").exists()
    ]
    options = ("-q", "-s", str(site), "-p", f"/{SITE}", "--invalidation-mode", "unchecked-hash", "-i", "-")
    _run(sys.executable, "-m", "compileall", *options, data="\n".join(sources).encode())


def _rsync_bytes(old: Path, new: Path, work: Path) -> int:
    """Both ways. Between folders rsync sends whole files unless it is told not to."""
    shutil.copytree(old, work, symlinks=True)
    options = ("-az", "--no-whole-file", "--omit-dir-times", "--delete", "--stats", "--no-human-readable")
    said = _run("rsync", *options, f"{new}/", f"{work}/").decode()
    if tree_of(work) != tree_of(new):
        raise RigError("rsync did not make the new release")
    shutil.rmtree(work)
    return sum(map(int, re.findall(r"Total bytes (?:sent|received): (\d+)", said)))


def _run(*command: str, data: bytes = b"") -> bytes:
    try:
        environment = os.environ | {"PYTHONHASHSEED": "0"}
        return subprocess.run(command, input=data, capture_output=True, check=True, env=environment).stdout
    except FileNotFoundError:
        raise RigError(f"{command[0]} is not installed") from None
    except subprocess.CalledProcessError as error:
        raise RigError(f"{' '.join(command[:4])}: {error.stderr.decode()[-500:]}") from None
