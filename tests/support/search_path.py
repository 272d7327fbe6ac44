"""Keeps the scripts of an activated virtual environment from hiding the peers of the tests."""

from __future__ import annotations

import os
import sysconfig


def prefer_system_programs() -> None:
    """Move the environment's scripts to the end of PATH: pynetdicom's have the same names as dcmtk's."""
    scripts = os.path.realpath(sysconfig.get_path("scripts"))
    folders = sorted(os.get_exec_path(), key=lambda folder: os.path.realpath(folder) == scripts)
    os.environ["PATH"] = os.pathsep.join(folders)
