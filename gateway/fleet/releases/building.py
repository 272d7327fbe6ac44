"""Turns a Debian package or a driver's wheels into a folder to pack, without running any of their code."""

from __future__ import annotations

import compileall
import py_compile
import re
import shutil
import subprocess
import zipfile
import zlib
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import Final, TypeAlias

from gateway.config.parsing.denials import checked_glob
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Needs
from gateway.fleet.releases.description import DESCRIPTION, parse_description

Described: TypeAlias = tuple[Path, str, Needs, dict[str, tuple[int, int]]]  # folder, version, needs, formats

# Limit (Fleet): Unpacked size of a driver's wheel in a release.
# Beyond: The release is not built.
DRIVER_BYTES_MAX: Final = 1_000_000_000  # unpacked
DRIVER_FILES_MAX: Final = 50_000
_MODULES: Final = ("opt/edge-gateway/lib/python3.*/site-packages", "lib/python3.*/site-packages")
# The binary distribution format: {distribution}-{version}(-{build})?-{python}-{abi}-{platform}.whl
_WHEEL: Final = re.compile(
    r"[^-]+-(?P<version>[^-]+)(-\d[^-]*)?-[^-]+-(?P<abi>[^-]+)-(?P<platform>[^-]+)\.whl"
)
_LINUX: Final = re.compile(r"(?:many)?linux(?:\d+|_\d+_\d+)?_(\w+)")


def describe_release(path: Path, work: Path) -> Described:
    """Return the modules folder, version, requirements and data formats of a release.

    `path` is a package built by `script/package`, an unpacked package, or its modules folder. A package is
    unpacked into `work`. Raises `FleetError`.
    """
    folder = path if path.is_dir() else _unpack_package(path, work / "package")
    modules = next((match for pattern in _MODULES for match in sorted(folder.glob(pattern))), folder)
    file = modules / DESCRIPTION
    description = parse_description(file.read_bytes() if file.is_file() else None, str(path))
    return (
        modules,
        description.version,
        Needs(machine=description.machine, python=description.python),
        description.formats,
    )


def _unpack_package(path: Path, folder: Path) -> Path:
    if not path.is_file():
        raise FleetError(f"{path}: found no such file, expected a Debian package that script/package built")
    program = shutil.which("dpkg-deb")
    if program is None:
        raise FleetError(f"cannot unpack {path} because dpkg-deb is missing: install dpkg")
    folder.mkdir(parents=True)
    command = [program, "--extract", str(path.absolute()), str(folder)]
    # no shell
    process = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)  # noqa: S603
    if process.returncode:
        raise FleetError(f"cannot unpack {path}: {process.stderr.strip()}")
    return folder


def describe_driver(wheels: Path | Sequence[Path], work: Path) -> Described:
    """Unpack the wheels of a driver and its libraries, and return their folder, version and requirements.

    A folder in `wheels` stands for all wheels in it. The version comes from the wheel that declares a driver
    or an uplink, or else from the first wheel. Raises `FleetError`.
    """
    files: list[Path] = []
    for path in [wheels] if isinstance(wheels, Path) else wheels:
        files += checked_glob(path, "*.whl", FleetError) if path.is_dir() else [path]
    if not files:
        raise FleetError("found no wheel, expected files that end in .whl: build them with `pip wheel`")
    folder = work / "driver"
    folder.mkdir(parents=True)
    versions, plugin_versions, machines, pythons = [], [], set(), set()
    for file in files:
        version, machine, python = _parse_wheel_name(file)
        if _unpack_wheel(file, folder):
            plugin_versions.append(version)
        versions.append(version)
        machines.add(machine)
        pythons.add(python)
    needs = Needs(
        machine=_single_value(machines, "processors"), python=_single_value(pythons, "Python versions")
    )
    # A gateway never writes bytecode, so without these files it would compile the modules at every start.
    compileall.compile_dir(
        folder, quiet=2, stripdir=str(folder), invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH
    )
    return folder, (plugin_versions or versions)[0], needs, {}


def _parse_wheel_name(wheel: Path) -> tuple[str, str, str]:
    """Parse a wheel's file name into version, architecture and Python version.

    The last two are empty for "any".
    """
    name = _WHEEL.fullmatch(wheel.name)
    if name is None:
        raise FleetError(f"{wheel}: expected the name of a wheel, such as hwmon-1.0-py3-none-any.whl")
    linux = _LINUX.fullmatch(name["platform"].split(".")[0])
    if linux is None and name["platform"] != "any":
        raise FleetError(f"{wheel}: found a wheel for {name['platform']}, expected one for Linux with glibc")
    python = re.fullmatch(r"cp3(\d+)", name["abi"])
    return name["version"], linux[1] if linux else "", f"3.{python[1]}" if python else ""


def _single_value(values: set[str], label: str) -> str:
    named = sorted(values - {""})
    if len(named) > 1:
        raise FleetError(
            f"found wheels for the {label} {' and '.join(named)}, expected one: add each separately"
        )
    return named[0] if named else ""


def _unpack_wheel(wheel: Path, folder: Path) -> bool:
    """Unpack a wheel into `folder`, and return whether it declares a gateway plug-in."""
    is_plugin = False
    try:
        with zipfile.ZipFile(wheel) as archive:
            members = [member for member in archive.infolist() if not member.is_dir()]
            size = sum(member.file_size for member in members)
            if size > DRIVER_BYTES_MAX or len(members) > DRIVER_FILES_MAX:
                raise FleetError(
                    f"{wheel}: found {len(members):,} files of {size:,} bytes, expected at most "
                    f"{DRIVER_FILES_MAX:,} of {DRIVER_BYTES_MAX:,}"
                )
            for member in members:
                if (parts := _install_path(wheel, member.filename)) is None:
                    continue
                data, target = archive.read(member), folder.joinpath(*parts)
                if target.exists() and target.read_bytes() != data:
                    raise FleetError(f"{wheel}: {member.filename} conflicts with a file in another wheel")
                target.parent.mkdir(parents=True, exist_ok=True)
                target.write_bytes(data)
                target.chmod(0o755 if member.external_attr >> 16 & 0o100 else 0o644)
                is_plugin |= parts[-1] == "entry_points.txt" and b"[edge_gateway." in data
    except (OSError, zipfile.BadZipFile, zlib.error, NotImplementedError, RuntimeError) as error:
        raise FleetError(f"cannot unpack {wheel}: {error}") from error
    return is_plugin


def _install_path(wheel: Path, name: str) -> tuple[str, ...] | None:
    """Return the install path of a wheel's file under site-packages, or None for scripts,
    headers and data.
    """
    parts = PurePosixPath(name).parts
    if not parts or name.startswith("/") or ".." in parts:
        raise FleetError(f"{wheel}: found the path {name!r} in it, expected only paths inside the wheel")
    if len(parts) > 2 and parts[0].endswith(".data"):
        return parts[2:] if parts[1] in {"purelib", "platlib"} else None
    return parts
