"""Describes the settings that admit callers as grants, so that two configurations can be compared.

They are read from the parsed files, so they are known even if a configuration is not valid.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterable
from collections.abc import Mapping as MappingOf
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from gateway.api.management.access_settings import Key, file_references
from gateway.config.credentials import FOLDER, credential_name
from gateway.config.faults import Collector
from gateway.config.files import read_files
from gateway.config.keys.networks import ANY
from gateway.config.kinds import Kinds
from gateway.config.parsing.bounded_read import read_regular
from gateway.config.parsing.sources import Sources
from gateway.config.parsing.tree import Scalar, to_python
from gateway.core.access import ANYTHING, Grant, regained
from gateway.core.errors import ConfigError

Files: TypeAlias = MappingOf[str, bytes | None]
"""Contents that replace files on disk, by path relative to the main file's directory. None deletes one."""

_SECTIONS: Final = ("http", "console", "links", "documents", "fleet", "cluster", "sites")
_RANKS: Final = (
    ("refuse", "viewer", "operator", "engineer", "administrator"),
    ("read", "write"),
    ("members", "anybody"),
    ("False", "True"),
)
_PARTS_OF_A_FILE: Final = re.compile(rb"-----BEGIN.+?-----END[^\n]*|[^\r\n]+", re.DOTALL)


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    """A setting that admits callers, or an entry that contains such settings."""

    value: Any  # as written; None if it is omitted
    terms: frozenset[str] = frozenset()  # see `Grant`
    is_list: bool = False  # the terms are its items
    is_needed: bool = False  # the gateway also needs it for its own work, so a rollback always restores it


class CallerSettings:
    """The settings of one configuration that admit callers."""

    def __init__(
        self, main: Path, files: Files, kinds: Kinds, *, older: CallerSettings | None = None
    ) -> None:
        """Read the configuration `main`. A caller that was renamed since `older` gets its former name.

        Blocks. Raises `ConfigError` if a file cannot be parsed.
        """
        self._home: Final = main.parent
        self._files: Final = files
        self._older: Final = older
        errors = Collector()
        root = read_files(
            main, errors, sources=Sources(None, {self._home / name: data for name, data in files.items()})
        )
        if broken := sorted(errors.files()):
            raise ConfigError(f"{broken[0]} has errors")
        self.settings: Final[dict[Key, Setting]] = {}
        self.references: Final = dict(file_references(root, kinds))  # every key that names a file
        self._written: Final[dict[Key, Key]] = {}  # the keys of renamed callers, by their former keys
        self._read({name: to_python(root.items[name]) for name in _SECTIONS if name in root.items})

    def regained_since(self, newer: CallerSettings | None) -> list[Key]:
        """Return the keys that admit callers whom `newer` does not admit, without the keys below them."""
        current = {} if newer is None else newer.settings
        names = set(regained(_grants(self.settings), _grants(current)))
        keys = {key for key in self.settings if ".".join(key) in names}
        is_open = {key for key, setting in current.items() if ANYTHING in setting.terms}
        return sorted(key for key in keys if not any(key[:end] in keys | is_open for end in range(len(key))))

    def names_below(self, key: Key) -> set[str]:
        """Return those of `files` to which a setting, or a key below it, refers."""
        start = self._as_written(key)
        below = [scalar for other, scalar in self.references.items() if other[: len(start)] == start]
        return {name for scalar in below for name in self.names_of(scalar)}

    def names_of(self, reference: Scalar) -> list[str]:
        """Return those of `files` that a reference to a file or credential may mean."""
        if credential := credential_name(str(reference.value)):
            return [name for name in self._files if Path(name).parts[-2:] == (FOLDER, credential)]
        path = os.path.abspath(Path(reference.place.file).parent / str(reference.value))  # noqa: PTH100 - keeps links
        return [name for name in self._files if os.path.abspath(self._home / name) == path]  # noqa: PTH100

    def _as_written(self, key: Key) -> Key:
        return next(
            ((*new, *key[len(old) :]) for old, new in self._written.items() if key[: len(old)] == old), key
        )

    def _read(self, root: dict[str, Any]) -> None:
        for key, caller in self._entries(("http", "commands"), _mapping(root.get("http")).get("commands")):
            self._file((*key, "token_file"), _mapping(caller))
            self._list((*key, "match"), _mapping(caller).get("match"), default=("*/*",))
            where = _mapping(caller).get("where")
            self._add((*key, "where"), where, [repr(where) if where else ANYTHING])
        console = _mapping(root.get("console"))
        if proxy := _mapping(console.get("proxy")):
            self._add(("console", "proxy"), proxy)
            self._list(("console", "proxy", "addresses"), proxy.get("addresses"))
        if openid := _mapping(console.get("openid")):
            self._add(("console", "openid"), openid, [str(openid.get("issuer"))])
            self._add(("console", "openid", "groups"), openid.get("groups"))
            for group, role in _mapping(openid.get("groups")).items():
                self._rank(("console", "openid", "groups", group), role)
        documents = _mapping(root.get("documents"))
        for start, parts in (
            (("links",), root.get("links")),
            *((("documents", kind), documents.get(kind)) for kind in ("sources", "destinations")),
        ):
            for name, part in _mapping(parts).items():
                self._read_part((*start, name), _mapping(part))
        if "fleet" in root:
            fleet = _mapping(root["fleet"])
            self._rank(("fleet", "remote_support"), fleet.get("remote_support"), default="True")
            self._rank(
                ("fleet", "server", "readers"),
                _mapping(fleet.get("server")).get("readers"),
                default="members",
            )
        for section in {"cluster", "sites"} & root.keys():
            self._file((section, "ca"), _mapping(root[section]), is_needed=True)

    def _read_part(self, key: Key, part: dict[str, Any]) -> None:
        is_source = key[:2] == ("documents", "sources")
        is_server = part.get("role") == "server" or (
            "listen" in part and (is_source or part.get("driver") == "http")
        )
        if not (is_server or part.keys() & {"listen", "allow", "callers"}):
            return
        self._add(key, part, [str(part.get("driver"))], is_needed=True)
        self._list((*key, "allow"), part.get("allow"))
        for title, origins in self._open_mapping((*key, "callers"), part).items():
            self._list((*key, "callers", title), origins)
        if not is_server:  # its other credentials are the gateway's own
            return
        for name in ("ca", "token_file", "password_file", "security", "keys_file"):
            self._file((*key, name), part)
        self._file((*key, "authority"), part, default=())
        self._add((*key, "issuer"), part.get("issuer"), [str(part.get("issuer"))])
        self._add(
            (*key, "certificates"), part.get("certificates"), [str(part.get("certificates"))], is_needed=True
        )
        self._rank((*key, "anonymous"), part.get("anonymous"), default="refuse")
        if is_source:
            self._list((*key, "write"), part.get("write"), default=())
        for role, right in self._open_mapping((*key, "roles"), part).items():
            self._rank((*key, "roles", role), right)
        for entry, client in self._entries((*key, "clients"), self._open_mapping((*key, "clients"), part)):
            if isinstance(client, dict):
                self._file((*entry, "token_file"), client)
                self._list((*entry, "may"), client.get("may"), default=("store",))
            else:
                self._list(entry, client)
        for entry, master in self._entries((*key, "masters"), self._open_mapping((*key, "masters"), part)):
            self._list((*entry, "allow"), _mapping(master).get("allow"))

    def _add(self, key: Key, value: Any, terms: Iterable[str] = (), *, is_needed: bool = False) -> None:
        self.settings[key] = Setting(value=value, terms=frozenset(terms), is_needed=is_needed)

    def _open_mapping(self, key: Key, part: dict[str, Any]) -> dict[str, Any]:
        """Add and return a mapping of callers that admits everyone if it is empty."""
        entries = _mapping(part.get(key[-1]))
        self._add(key, part.get(key[-1]), () if entries else [ANYTHING])
        return entries

    def _entries(self, key: Key, value: Any) -> list[tuple[Key, Any]]:
        """Add and return the entries of a mapping whose names are only labels."""
        entries, result = _mapping(value), []
        older = {} if self._older is None else self._older.settings
        gone = {
            old: setting.value for old, setting in older.items() if old[:-1] == key and old[-1] not in entries
        }
        for name, entry in entries.items():
            own = (*key, name)
            former = next((old for old, body in gone.items() if _identity(body) == _identity(entry)), None)
            if former is not None and own not in older:
                del gone[former]
                self._written[former], own = own, former
            self._add(own, entry)
            result.append((own, entry))
        return result

    def _list(self, key: Key, value: Any, *, default: tuple[str, ...] = (ANYTHING,)) -> None:
        items = [str(item) for item in (value if isinstance(value, list) else [value]) if item is not None]
        if key[-1] == "allow" and items == [ANY]:
            items = [ANYTHING]
        self.settings[key] = Setting(value=value, terms=frozenset(items or default), is_list=True)

    def _rank(self, key: Key, value: Any, *, default: str = "") -> None:
        word = default if value is None else str(value)
        self._add(
            key, value, next((ranks[: ranks.index(word) + 1] for ranks in _RANKS if word in ranks), [word])
        )

    def _file(
        self,
        key: Key,
        part: dict[str, Any],
        *,
        default: tuple[str, ...] = (ANYTHING,),
        is_needed: bool = False,
    ) -> None:
        """Add a file of secrets or certificates. Each line or certificate is a term."""
        reference = self.references.get(self._as_written(key))
        if reference is None:
            terms: Iterable[str] = default
        elif (content := self._content(reference)) is None:
            terms = [str(reference.value)]
        else:
            terms = [hashlib.sha256(piece.strip()).hexdigest() for piece in _PARTS_OF_A_FILE.findall(content)]
        self._add(key, part.get(key[-1]), terms, is_needed=is_needed)

    def _content(self, reference: Scalar) -> bytes | None:
        if names := self.names_of(reference):
            return next((data for name in names if (data := self._files[name]) is not None), None)
        if credential_name(str(reference.value)) is not None:
            return None
        try:
            return read_regular(Path(reference.place.file).parent / str(reference.value))
        except OSError:  # then only its name can be compared
            return None


def _grants(settings: dict[Key, Setting]) -> list[Grant]:
    return [Grant(".".join(key), setting.terms) for key, setting in settings.items()]


def _mapping(value: Any) -> dict[str, Any]:
    return {str(name): item for name, item in value.items()} if isinstance(value, dict) else {}


def _identity(entry: Any) -> Any:
    return entry.get("token_file", entry.get("remote")) if isinstance(entry, dict) else entry
