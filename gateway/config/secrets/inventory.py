"""Lists the files that make up a configuration and the files that it refers to, noting which hold secrets."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from gateway.config.faults import Collector
from gateway.config.files import main_file, read_files
from gateway.config.kinds import Kinds
from gateway.config.mapfiles.maps import Maps
from gateway.config.parsing.bounded_read import read_regular
from gateway.config.parsing.tree import Mapping, Node, Scalar, Sequence, walk
from gateway.config.plugins.feature_sections import declared_sections, describe_failure, is_shipped
from gateway.config.secrets.secret_fields import marked_keys, root_shape
from gateway.config.secrets.secrets_in_errors import hide_in_errors
from gateway.config.values import FileRef
from gateway.core.errors import ConfigError, PathPart


class NamedFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file that the configuration refers to, such as a certificate or a password file."""

    path: Path  # absolute
    key: str  # the key that refers to it, for example uplinks.broker.password_file
    is_secret: bool


class Inventory(msgspec.Struct, frozen=True, kw_only=True):
    """The files of a configuration, as returned by `read_inventory`."""

    gateway: str
    journal_directory: str | None  # `journal: directory`, as written
    files: tuple[Path, ...]  # the main file, everything it includes, and the site's own maps that it uses
    named: tuple[NamedFile, ...]
    maps: tuple[Path, ...]  # the subset of `files` that are maps or lookup tables
    kinds: Kinds  # the drivers and uplinks used to read the configuration
    root: Mapping | None = None  # the merged files, which need not be valid


def read_inventory(path: Path, kinds: Kinds) -> Inventory:
    """Return the inventory of the configuration in a file or in DIR/gateway.yaml. It need not be valid.

    Raises `ConfigError` if a file cannot be read as YAML, because its references are then unknown.
    """
    errors = Collector()
    paths_read: list[Path] = []
    file = main_file(path)
    root = read_files(file, errors, paths_read)
    config_file_count = len(paths_read)
    if errors.is_readable:
        paths_read += Maps.of_site(file, kinds.maps).use(root, errors)
        paths_read += _maps_of_features(root, file.parent, kinds)
    if not errors.is_readable:
        raise ConfigError("\n".join(hide_in_errors(errors.errors(), read_regular, kinds)))
    return Inventory(
        gateway=_text(root, ("gateway", "name")) or "",
        journal_directory=_text(root, ("journal", "directory")),
        files=tuple(paths_read),
        named=tuple(_referenced_files(root, (), file_keys(kinds, [*kinds.drivers, *kinds.documents]))),
        maps=tuple(paths_read[config_file_count:]),
        kinds=kinds,
        root=root,
    )


def _maps_of_features(root: Mapping, directory: Path, kinds: Kinds) -> Iterator[Path]:
    for key, section in declared_sections().items():
        if section.declared.maps and key in root.items:
            try:
                yield from section.feature.load(section.declared.maps)(root.items[key], directory, kinds)
            except Exception as error:
                if is_shipped(section.feature):
                    raise
                problem = (
                    f"section '{key}', whose files are unknown: {describe_failure(section.feature, error)}"
                )
                raise ConfigError(
                    f"{root.places[key]}: found {problem}, expected a working feature"
                ) from error


def file_keys(kinds: Kinds, drivers: Iterable[str]) -> dict[str, bool]:
    """Map each key that names a file to whether that file is a secret. `drivers` is as for `root_shape`."""
    keys: dict[str, bool] = {}
    for path, mark in marked_keys(root_shape(kinds, drivers)):
        if isinstance(mark, FileRef):
            keys[path[-1]] = keys.get(path[-1], False) or mark.secret
    return keys


def _referenced_files(node: Node, path: tuple[PathPart, ...], keys: dict[str, bool]) -> Iterator[NamedFile]:
    if isinstance(node, Mapping):
        for key, child in node.items.items():
            if key in keys and isinstance(child, Scalar | Sequence):
                key_path, is_secret = ".".join(map(str, (*path, key))), keys[str(key)]
                for item in child.items if isinstance(child, Sequence) else (child,):
                    name = item.value if isinstance(item, Scalar) else None
                    if isinstance(name, str) and name and "\0" not in name:
                        file = (Path(item.place.file).parent / name).absolute()
                        yield NamedFile(path=file, key=key_path, is_secret=is_secret)
            else:
                yield from _referenced_files(child, (*path, key), keys)
    elif isinstance(node, Sequence):
        for index, child in enumerate(node.items):
            yield from _referenced_files(child, (*path, index), keys)


def _text(root: Mapping, path: tuple[str, ...]) -> str | None:
    nodes = list(walk(root, path))
    last = nodes[-1] if len(nodes) == len(path) else None
    return last.value if isinstance(last, Scalar) and isinstance(last.value, str) else None
