"""The files of a Home Assistant configuration: merge keys, `!secret` and `!include` followed.

Read for it: source/_docs/configuration (splitting_configuration, secrets, packages) of home-assistant.io.
Only what belongs to Modbus is opened, and only within the folder with `configuration.yaml`, or beside the
file where there is none.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from drivers.modbus.tools.importing.draft_builder import DraftBuilder
from drivers.modbus.tools.importing.homeassistant_yaml import Tagged, read_yaml
from gateway.config.reader import FILE_BYTES_MAX
from gateway.config.scalars import clip
from gateway.config.tree import FilePosition, Mapping, Node, Scalar, Sequence
from gateway.core.errors import ConfigError

_NODES_MAX: Final = 1_000_000  # with all that aliases repeat
_FILES_MAX: Final = 500
_LEVELS_MAX: Final = 16  # of files that include each other
_FOLDERS_MAX: Final = 6  # between a file and the folder with configuration.yaml
_MAIN: Final = "configuration.yaml"
_SECRETS: Final = "secrets.yaml"
_MERGE: Final = "<<"


class HomeAssistantFiles:
    """One configuration, from the file that was given."""

    def __init__(self, file: str, builder: DraftBuilder) -> None:
        self._builder = builder
        folder = Path(file).parent
        above = [folder.resolve(), *folder.resolve().parents][: _FOLDERS_MAX + 1]
        self._root = next((one for one in above if (one / _MAIN).is_file()), folder.resolve())
        self._secrets: dict[Path, Node | None] = {}
        self._file_count = 0
        self._node_count = 0
        self._level = 0  # of files in files

    def read(self, data: bytes, file: str) -> Node | None:
        """The tree of one file; what it includes is followed by `follow`. Raises `ConfigError`."""
        if len(data) > FILE_BYTES_MAX:
            raise ConfigError(f"{file}:1:1: found {len(data)} bytes, expected at most {FILE_BYTES_MAX}")
        try:
            text = data.decode("utf-16" if data[:2] in {b"\xff\xfe", b"\xfe\xff"} else "utf-8-sig")
        except UnicodeDecodeError as error:
            line = data.count(b"\n", 0, error.start) + 1
            found = f"found the byte 0x{data[error.start]:02x}"
            raise ConfigError(f"{file}:{line}:1: {found}, expected text in UTF-8") from None
        return read_yaml(text, file)

    def follow(self, node: Node) -> Node:
        """The tree with all in it that stands elsewhere; null, with a remark, for what is not there."""
        self._node_count += 1
        if self._node_count > _NODES_MAX:
            raise ConfigError(f"{node.place}: found aliases that make more than {_NODES_MAX} values")
        if isinstance(node, Tagged):
            if self._level >= _LEVELS_MAX:
                raise ConfigError(f"{node.place}: found '{clip(str(node.value))}', which includes itself")
            self._level += 1
            try:
                return self.follow(self.open(node))
            finally:
                self._level -= 1
        if isinstance(node, Sequence):
            return Sequence(node.place, [self.follow(one) for one in node.items])
        return self._merged(node) if isinstance(node, Mapping) else node

    def open(self, node: Node) -> Node:
        """The node itself, or what its own tag says; what is in it is not followed."""
        if not isinstance(node, Tagged):
            return node
        value, folder = str(node.value), Path(node.place.file).parent
        if node.tag == "!secret":
            return self._secret(node, value)
        if node.tag == "!include":
            return self._included(_joined(folder, value), node.place) or Scalar(None, node.place)
        if node.tag.startswith("!include_dir_"):
            return self._folder(_joined(folder, value), node)
        self._builder.remark(
            node.place, f"'{node.tag} {clip(value)}' cannot be followed: put the value there"
        )
        return Scalar(f"{node.tag} {value}", node.place)

    def _merged(self, node: Mapping) -> Mapping:
        made = Mapping(node.place)
        for key, child in node.items.items():
            if key != _MERGE:
                made.put(key, node.places[key], self.follow(child))
        if (merge := node.items.get(_MERGE)) is not None:
            followed = self.follow(merge)
            for one in followed.items if isinstance(followed, Sequence) else [followed]:
                if isinstance(one, Mapping):
                    for key in one.items.keys() - made.items.keys():
                        made.put(key, one.places[key], one.items[key])
        return made

    def _secret(self, node: Tagged, name: str) -> Node:
        """A secret: of the file's own folder, else of those above, up to that of the configuration."""
        folder = Path(node.place.file).parent.resolve()
        for one in (folder, *folder.parents):
            if one not in self._secrets:
                path = one / _SECRETS
                self._secrets[one] = self._tree(path, node.place) if path.is_file() else None
            secrets = self._secrets[one]
            if isinstance(secrets, Mapping) and name in secrets.items:
                found = secrets.items[name]
                return Scalar(found.value, node.place) if isinstance(found, Scalar) else found
            if one == self._root or self._root not in one.parents:
                break
        self._builder.remark_once(
            node.place,
            f"the secret '{clip(name)}' is in no {_SECRETS} beside the file or above",
        )
        return Scalar(f"!secret {name}", node.place)

    def _included(self, path: Path, place: FilePosition) -> Node | None:
        """The tree of another file; None, with a remark, where it is not there."""
        if not self._is_ours(path.resolve()):
            self._builder.remark(place, f"'{path}' is not read: it is outside of {self._root}")
            return None
        return self._tree(path, place)

    def _is_ours(self, real: Path) -> bool:
        return self._root in real.parents or real == self._root

    def _tree(self, path: Path, place: FilePosition) -> Node | None:
        self._file_count += 1
        if self._file_count > _FILES_MAX:
            raise ConfigError(f"{place}: found more than {_FILES_MAX} included files")
        try:
            return self.read(path.read_bytes(), str(path))
        except (OSError, ValueError) as error:
            why = getattr(error, "strerror", None) or str(error)
            self._builder.remark(place, f"'{path}' is not read: {why}. Put it there, or import it by itself")
            return None

    def _folder(self, folder: Path, node: Tagged) -> Node:
        """`list` and `named` have an entry for each file, those that merge have the entries of all."""
        files = list(self._yaml_files(folder, node.place))
        trees = [(path, tree) for path in files if (tree := self._included(path, node.place)) is not None]
        if node.tag.endswith("_named"):
            made = Mapping(node.place)
            for path, tree in trees:
                if node.tag == "!include_dir_named":
                    made.put(path.stem, tree.place, tree)
                elif isinstance(tree, Mapping):
                    for key, child in tree.items.items():
                        made.put(key, tree.places[key], child)
            return made
        merges = node.tag == "!include_dir_merge_list"
        listed = [
            one
            for _, tree in trees
            for one in (tree.items if merges and isinstance(tree, Sequence) else [tree])
        ]
        return Sequence(node.place, listed)

    def _yaml_files(self, folder: Path, place: FilePosition) -> Iterator[Path]:
        if not self._is_ours(folder.resolve()) or not folder.is_dir():
            self._builder.remark(place, f"the folder '{folder}' is not read: it is not there, or outside")
            return
        for path in sorted(folder.rglob("*.yaml")):
            hidden = any(part.startswith(".") for part in path.relative_to(folder).parts)
            if path.name != _SECRETS and not hidden:
                yield path


def _joined(folder: Path, value: str) -> Path:
    return Path(os.path.normpath(folder / value))
