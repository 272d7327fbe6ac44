"""Which files a configuration consists of, and which of those it names hold secrets."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.config.cache import CacheSection
from gateway.config.cluster import ClusterSection
from gateway.config.console import ConsoleOpenId
from gateway.config.document_maps import DocumentMaps, names_in_routes
from gateway.config.faults import Collector
from gateway.config.files import main_file, read_files
from gateway.config.fleet import FleetProxy
from gateway.config.kinds import Kinds
from gateway.config.links import file_reference
from gateway.config.maps import Maps
from gateway.config.model import Model
from gateway.config.models import HttpCaller
from gateway.config.notify import MailServer, Recipient
from gateway.config.tree import Mapping, Node, Scalar, Sequence, walk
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


def read_inventory(path: Path, kinds: Kinds) -> Inventory:
    """Of the configuration in a file or in DIR/gateway.yaml, which may have faults but must be readable.

    Raises `ConfigError` where a file cannot be read as YAML: what it names is not known then.
    """
    faults = Collector()
    taken: list[Path] = []
    file = main_file(path)
    root = read_files(file, faults, taken)
    if faults.is_readable:
        taken += Maps.of_site(file, kinds.maps).use(root, faults)
        taken += DocumentMaps(file.parent, kinds.maps).own_of(dict.fromkeys(names_in_routes(root)))
    if not faults.is_readable:
        raise ConfigError("\n".join(faults.errors()))
    return Inventory(
        gateway=_text(root, ("gateway", "name")) or "",
        journal_directory=_text(root, ("journal", "directory")),
        files=tuple(taken),
        named=tuple(_named(root, (), _file_keys(kinds))),
    )


def _file_keys(kinds: Kinds) -> dict[str, bool]:
    """Every key of any model that names a file → whether that is a secret."""
    models: list[type[Model]] = [
        *(ClusterSection, CacheSection, HttpCaller, MailServer, Recipient, ConsoleOpenId, FleetProxy),
        *kinds.uplinks.values(),
    ]
    for one in kinds.drivers.values():
        models += [one.link, one.device, one.tag, *(() if one.server is None else (one.server.link,))]
    for documents in kinds.documents.values():
        models += [model for model in (documents.source, documents.destination) if model is not None]
    keys: dict[str, bool] = {}
    for model in models:
        for name, field in model.model_fields.items():
            reference = file_reference(field)
            if reference is not None:
                key = field.alias or name
                keys[key] = keys.get(key, False) or reference.secret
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
