"""The files and secrets of a loaded configuration, and the digests by which the gateways compare them."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from gateway.config.credentials import FOLDER, credential_name
from gateway.config.editing.yaml_files import SUFFIXES, file_name_error
from gateway.config.files import MAIN_FILE
from gateway.config.parsing.bounded_read import read_regular
from gateway.config.parsing.sources import Sources
from gateway.core.errors import StorageError
from gateway.features.redundancy.configuration.local_keys import split


class Summary(msgspec.Struct, frozen=True):
    """Digests that do not depend on local keys, comments or formatting."""

    files: dict[str, dict[str, str]]  # by file and section
    others: dict[str, str]  # secrets, and files that are compared but not copied

    @property
    def digest(self) -> str:
        """The digest of the whole configuration."""
        return _digest([self.files, self.others])

    def differences(self, other: Summary) -> list[str]:
        """Return the names of the parts that differ."""
        names = [
            f"{', '.join(_differing(self.files[name], other.files[name]))} of {name}"
            if name in self.files and name in other.files
            else name
            for name in _differing(self.files, other.files)
        ]
        return names + _differing(self.others, other.others)


class Bundle(msgspec.Struct, frozen=True, kw_only=True):
    """A configuration. Its main file is always called `MAIN_FILE` here."""

    files: dict[str, bytes]
    secrets: dict[str, bytes]  # those that were set in the console, and that only shared keys use
    local_secrets: frozenset[str]
    summary: Summary

    @property
    def is_paired(self) -> bool:
        """Whether it has a `redundancy` section."""
        return any("redundancy" in sections for sections in self.summary.files.values())


def read_bundle(sources: Sources, main_file: Path, state: Path) -> Bundle:
    """Read the files from which a configuration was loaded. Blocks. Raises `GatewayError`."""
    files, others = {}, {}
    try:
        for path, digest in sources.digests.items():
            name = os.path.relpath(path, main_file.parent)
            if name == main_file.name:
                name = MAIN_FILE
            elif digest is None or path.suffix not in SUFFIXES or _is_state(path, main_file, state):
                continue
            elif file_name_error(name):
                others[f"{path.name} (not copied)"] = digest.hex()
                continue
            files[name] = read_regular(path)
            if hashlib.sha256(files[name]).digest() != digest:
                raise StorageError(f"{path} has changed since it was loaded: reload the gateway")
        parts = split(files)
        local = frozenset(_credentials(parts.local))
        paths = [state / FOLDER / name for name in sorted(set(_credentials(parts.shared)) - local)]
        secrets = {path.name: read_regular(path) for path in paths if path.is_file()}
    except OSError as error:
        raise StorageError(f"cannot read {error.filename}: {error.strerror or error}") from error
    others |= {f"the secret {name}": _digest(value) for name, value in secrets.items()}
    summary = Summary(section_digests(parts.shared), others)
    return Bundle(files=files, secrets=secrets, local_secrets=local, summary=summary)


def section_digests(trees: Mapping[str, Mapping[Any, Any]]) -> dict[str, dict[str, str]]:
    """Return `Summary.files` for the shared values of files."""
    return {name: {str(key): _digest(value) for key, value in tree.items()} for name, tree in trees.items()}


def _is_state(path: Path, main_file: Path, state: Path) -> bool:
    """Return whether the gateway wrote a file itself. Either directory may contain the other."""
    path, directory, state = path.absolute(), main_file.parent.absolute(), state.absolute()
    is_in_configuration = state in directory.parents and path.is_relative_to(directory)
    return path.is_relative_to(state) and not is_in_configuration


def _credentials(value: object) -> Iterator[str]:
    if isinstance(value, dict | list):
        for child in value.values() if isinstance(value, dict) else value:
            yield from _credentials(child)
    elif isinstance(value, str) and (name := credential_name(value)):
        yield name


def _differing(first: Mapping[str, object], second: Mapping[str, object]) -> list[str]:
    return sorted(key for key in first.keys() | second.keys() if first.get(key) != second.get(key))


def _digest(value: object) -> str:
    return hashlib.sha256(_canonical(value).encode()).hexdigest()[:32]


def _canonical(value: object) -> str:
    if isinstance(value, dict):
        return f"{{{','.join(sorted(f'{key!a}:{_canonical(child)}' for key, child in value.items()))}}}"
    return f"[{','.join(map(_canonical, value))}]" if isinstance(value, list) else ascii(value)
