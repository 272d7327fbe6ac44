"""Maps optional libraries to their extras in pyproject.toml, and builds installation
hints for missing ones.
"""

from __future__ import annotations

import importlib.util
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

Libraries = Mapping[str, tuple[str, str]]
"""Module name → (package name, extra that provides it)."""

LIBRARIES: Final[Libraries] = {  # the libraries of drivers are listed in drivers/kinds.py
    "grpc": ("grpcio", "storage"),
    "grpc_health": ("grpcio-health-checking", "storage"),
    "grpc_reflection": ("grpcio-reflection", "storage"),
    "google": ("protobuf", "storage"),
    "nats": ("nats-py", "nats"),
    "tuf": ("tuf", "fleet"),
    "securesystemslib": ("securesystemslib", "fleet"),
    "spake2": ("spake2", "fleet"),
    "pycurl": ("pycurl", "http3"),
    "pkcs11": ("python-pkcs11", "pkcs11"),
    "asyncpg": ("asyncpg", "postgres"),
    "asyncmy": ("asyncmy", "mysql"),
    "aiokafka": ("aiokafka", "kafka"),
}


def missing_library(module: str, *, package: str, extra: str) -> tuple[str, str] | None:
    """Return (found, expected) texts if the module is not installed, otherwise None. Does not import it."""
    if importlib.util.find_spec(module) is not None:
        return None
    return f"no package {package}", f"the extra {extra}: {install_instructions(extra)}"


def missing_library_message(module: str | None, among: Libraries = LIBRARIES) -> str | None:
    """Return the result of `missing_library` as one sentence, or None if the library is installed or no extra
    provides it.
    """
    library = (module or "").partition(".")[0]
    if library not in among:
        return None
    package, extra = among[library]
    missing = missing_library(library, package=package, extra=extra)
    return None if missing is None else f"found {missing[0]}, expected {missing[1]}"


def install_instructions(*extras: str) -> str:
    """Return instructions for adding these extras to this installation of the gateway."""
    names = ",".join(extras)
    # dpkg would not know files that pip added, and a release would not start with them.
    if any(Path(sys.prefix, name).exists() for name in ("launcher.py", "release.json")):
        return f"install a Debian package that was built with {names} in `script/package --extras`"
    # Given the interpreter, pip sees that the gateway is installed and fetches only the libraries.
    return f"pip --python {shlex.quote(sys.executable)} install 'edge-gateway[{names}]'"
