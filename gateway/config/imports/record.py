"""The stored result of an import, by which the next one distinguishes the user's edits from the source's."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Container, Mapping
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.config.draft import Draft
from gateway.config.files import MAIN_FILE
from gateway.config.kinds import Kinds
from gateway.config.parsing.bounded_read import TABLE_BYTES_MAX, read_bounded
from gateway.config.secrets.inline_secrets import find_secrets, replace_secrets
from gateway.config.values import NAME_SIZE_MAX
from gateway.core.errors import GatewayError

RECORDS_DIRECTORY: Final = ".imports"
VERSION: Final = 1
Identities: TypeAlias = dict[str, dict[str, str]]
"""Scope → imported name → identity in the site, which is empty for an entry that the user removed.

A scope is a section, or `SECTION/NAME` for the tags of the device or map with that imported name.
"""


class _Version(msgspec.Struct):
    version: int


class Origin(msgspec.Struct, frozen=True):
    """The arguments of an import. Option values are digests, because a plug-in's may be secret."""

    format: str
    source: str
    options: dict[str, str]

    @classmethod
    def of(cls, kind: str, source: str, options: Mapping[str, object]) -> Origin:
        """Return the origin for a file name or address. Options that were not given are None."""
        digests = {
            name: hashlib.sha256(ascii(value).encode()).hexdigest()[:12]
            for name, value in options.items()
            if value is not None
        }
        return cls(kind, re.sub(r"//.*@", "//", source).encode(errors="replace").decode(), digests)

    def new_name(self, taken: Container[str]) -> str:
        """Return an unused name for the import."""
        return free_name(re.sub(r"[^\w.-]+", "_", self.source).strip("_.-")[:50] or self.format, taken)


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """One import. This is a stored format, which only `gateway import` reads."""

    version: int = VERSION
    origin: Origin
    files: dict[str, list[str]]  # the lines as the importer generated them
    identities: Identities

    def texts(self) -> dict[str, str]:
        """Return the generated files by name."""
        return {name: "\n".join(lines) for name, lines in self.files.items()}


def record_file(name: str) -> str:
    """Return the path of a record, relative to the configuration directory."""
    return f"{RECORDS_DIRECTORY}/{name}.json"


def record_text(origin: Origin, files: Mapping[str, str], identities: Identities, kinds: Kinds) -> str:
    """Return the content of a record's file, without inline secrets."""
    if MAIN_FILE in files:
        secrets = find_secrets(files[MAIN_FILE], kinds)
        files = {**files, MAIN_FILE: replace_secrets(files[MAIN_FILE], secrets, lambda _: "omitted")}
    lines = {name: text.split("\n") for name, text in files.items()}
    record = Record(origin=origin, files=lines, identities=identities)
    return msgspec.json.format(msgspec.json.encode(record, order="deterministic"), indent=1).decode() + "\n"


def identities_of(draft: Draft) -> Identities:
    """Return the identities of a draft that is written unchanged."""
    scopes = {"links": list(draft.links), "scan": list(draft.scans)}
    for section, owners in (("devices", draft.devices), ("maps", draft.templates)):
        scopes[section] = list(owners)
        scopes |= {f"{section}/{name}": list(owner.tags) for name, owner in owners.items()}
    return {scope: {name: name for name in names} for scope, names in scopes.items()}


def record_names(directory: Path) -> list[str]:
    """Return the names of a site's imports. Raises `GatewayError`."""
    folder = directory / RECORDS_DIRECTORY
    try:
        return sorted(path.stem for path in folder.iterdir() if path.suffix == ".json")
    except FileNotFoundError:
        return []
    except OSError as error:
        raise GatewayError(f"{folder}: {error.strerror or error}") from error


def read_records(directory: Path) -> dict[str, Record]:
    """Return a site's records by name. Raises `GatewayError` if one is unreadable."""
    records = {}
    for name in record_names(directory):
        path = directory / record_file(name)
        try:
            data = read_bounded(path, 4 * TABLE_BYTES_MAX).removeprefix(b"\xef\xbb\xbf")
            if (version := msgspec.json.decode(data, type=_Version).version) != VERSION:
                raise GatewayError(
                    f"{path}: found version {version}, expected {VERSION}: use the release that wrote it"
                )
            records[name] = msgspec.json.decode(data, type=Record)
        except (OSError, ValueError, RecursionError, msgspec.DecodeError) as error:
            raise GatewayError(
                f"{path}: found an unreadable file ({error}), expected the record of an import: restore it, "
                "or delete it to review every difference"
            ) from error
    return records


def choose_name(records: Mapping[str, Record], origin: Origin) -> str:
    """Return the name of the import with this origin, or a new one. Raises `GatewayError` if unclear."""
    similar = {
        name: record.origin.options
        for name, record in records.items()
        if (record.origin.format, record.origin.source) == (origin.format, origin.source)
    }
    same = [name for name, options in similar.items() if options == origin.options]
    if len(same) == 1:
        return same[0]
    if not similar:
        return origin.new_name(records)
    keys = {key for options in similar.values() for key, _ in options.items() ^ origin.options.items()}
    how = "several times" if same else "with another " + ", ".join(f"--{key}" for key in sorted(keys))
    raise GatewayError(
        f"{origin.source} was imported {how.replace('_', '-')}: use --as {' or --as '.join(same or similar)} "
        f"to update that import, or --as {origin.new_name(records)} to add another"
    )


def free_name(preferred: str, taken: Container[str]) -> str:
    """Return `preferred`, with a number if it is taken."""
    name, number = preferred, 1
    while name in taken:
        number += 1
        name = f"{preferred[: NAME_SIZE_MAX - 8]}-{number}"
    return name
