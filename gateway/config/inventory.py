"""Which files a configuration consists of, and which of those it names hold secrets."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from gateway.config.faults import Collector
from gateway.config.feature_sections import declared_sections, failure_of, is_shipped
from gateway.config.files import main_file, read_files
from gateway.config.kinds import Kinds
from gateway.config.maps import Maps
from gateway.config.secret_fields import marked_keys, root_shape
from gateway.config.secrets_in_errors import hide_in_errors
from gateway.config.tree import Mapping, Node, Scalar, Sequence, walk
from gateway.config.values import FileRef
from gateway.config.whole_file import read_regular
from gateway.core.errors import ConfigError, PathPart


class NamedFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file that the configuration names: a certificate, a password."""

    path: Path  # absolute
    key: str  # where it is named, for example uplinks.broker.password_file
    is_secret: bool


class Inventory(msgspec.Struct, frozen=True, kw_only=True):
    """What `read_inventory` found."""

    gateway: str
    journal_directory: str | None  # `journal: directory`, as written
    files: tuple[Path, ...]  # the main file, everything it includes, and the site's own maps that it uses
    named: tuple[NamedFile, ...]
    maps: tuple[Path, ...]  # those of `files` that are maps
    kinds: Kinds  # with which it was read


def read_inventory(path: Path, kinds: Kinds) -> Inventory:
    """Of the configuration in a file or in DIR/gateway.yaml, which may have faults but must be readable.

    Raises `ConfigError` where a file cannot be read as YAML: what it names is not known then.
    """
    faults = Collector()
    taken: list[Path] = []
    file = main_file(path)
    root = read_files(file, faults, taken)
    own = len(taken)
    if faults.is_readable:
        taken += Maps.of_site(file, kinds.maps).use(root, faults)
        taken += _maps_of_features(root, file.parent, kinds)
    if not faults.is_readable:
        raise ConfigError("\n".join(hide_in_errors(faults.errors(), read_regular, kinds)))
    return Inventory(
        gateway=_text(root, ("gateway", "name")) or "",
        journal_directory=_text(root, ("journal", "directory")),
        files=tuple(taken),
        named=tuple(_named(root, (), file_keys(kinds, [*kinds.drivers, *kinds.documents]))),
        maps=tuple(taken[own:]),
        kinds=kinds,
    )


def _maps_of_features(root: Mapping, directory: Path, kinds: Kinds) -> Iterator[Path]:
    for key, section in declared_sections().items():
        if section.declared.maps and key in root.items:
            try:
                yield from section.feature.load(section.declared.maps)(root.items[key], directory, kinds)
            except Exception as error:
                if is_shipped(section.feature):
                    raise
                found = f"section '{key}', whose files are unknown: {failure_of(section.feature, error)}"
                raise ConfigError(
                    f"{root.places[key]}: found {found}, expected a feature that works"
                ) from error


def file_keys(kinds: Kinds, drivers: Iterable[str]) -> dict[str, bool]:
    """Return each key that names a file, and whether that is a secret. `drivers`: as for `root_shape`."""
    keys: dict[str, bool] = {}
    for path, mark in marked_keys(root_shape(kinds, drivers)):
        if isinstance(mark, FileRef):
            keys[path[-1]] = keys.get(path[-1], False) or mark.secret
    return keys


def _named(node: Node, path: tuple[PathPart, ...], keys: dict[str, bool]) -> Iterator[NamedFile]:
    if isinstance(node, Mapping):
        for key, child in node.items.items():
            if key in keys and isinstance(child, Scalar | Sequence):
                where, is_secret = ".".join(map(str, (*path, key))), keys[str(key)]
                for one in child.items if isinstance(child, Sequence) else (child,):
                    name = one.value if isinstance(one, Scalar) else None
                    if isinstance(name, str) and name and "\0" not in name:
                        file = (Path(one.place.file).parent / name).absolute()
                        yield NamedFile(path=file, key=where, is_secret=is_secret)
            else:
                yield from _named(child, (*path, key), keys)
    elif isinstance(node, Sequence):
        for index, child in enumerate(node.items):
            yield from _named(child, (*path, index), keys)


def _text(root: Mapping, path: tuple[str, ...]) -> str | None:
    found = list(walk(root, path))
    last = found[-1] if len(found) == len(path) else None
    return last.value if isinstance(last, Scalar) and isinstance(last.value, str) else None
