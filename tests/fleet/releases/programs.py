"""A folder like /opt/edge-gateway: a package's files, the launcher, and releases."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from gateway.fleet.content.store import FileStore
from gateway.fleet.content.tree import Tree
from gateway.fleet.locations import Locations
from gateway.fleet.releases import launcher
from gateway.fleet.releases.releases import Releases
from tests.fleet.releases.packages import SERIES, write_release
from tests.support.timeouts import scaled_timeout

MODULES = f"lib/python{SERIES}/site-packages"


class Programs:
    """An installation directory that contains version 1 of the package."""

    def __init__(self, work: Path, **package: Any) -> None:
        self.work = work
        self.locations = Locations.from_state_dir(work / "state")
        self.home = self.locations.programs
        write_release(self.home / MODULES, "1", **package)
        shutil.copy(launcher.__file__, self.home)
        self.store = FileStore(self.locations.store)
        self.releases = Releases(self.locations)

    def tree(self, version: str, **release: Any) -> Tree:
        return self.store.adopt(write_release(self.work / version, version, **release))

    def start_probation(self, version: str, **release: Any) -> str:
        self.releases.ensure_first_release()
        prepared = self.releases.prepare(self.tree(version, **release))
        self.releases.switch(prepared)
        return prepared

    def file(self, path: str) -> Path:
        """Return the path of a file in the current release."""
        return self.home / "current" / path

    def launch(self, *args: str, **environment: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-I", "-S", str(self.home / "launcher.py"), *args]
        return subprocess.run(
            command,
            capture_output=True,
            text=True,
            check=False,
            cwd=self.work,
            env=os.environ | environment,
            timeout=scaled_timeout(60),
        )

    def runs(self, which: str = "run") -> str:
        """Start a release through the launcher and return the version that it prints."""
        done = self.launch(which)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout.strip()
