"""The context object that is passed to the function that reads a feature's section."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.config.faults import Collector, locate, validate
from gateway.config.kinds import Kinds
from gateway.config.model import Model
from gateway.config.models import GatewaySection
from gateway.config.parsing.sources import Sources
from gateway.config.parsing.tree import Mapping as MappingNode
from gateway.config.parsing.tree import Node, Sequence, is_null, to_python
from gateway.config.resolve.links import named_files, resolve_file_paths
from gateway.config.resolve.selection import Selection
from gateway.config.resolve.supplied import Supply
from gateway.config.resolve.topics import Topics
from gateway.config.site import CommandRule, ExposeRule, PublishRule
from gateway.config.site_section import SiteSection
from gateway.core.errors import PathPart

ModelT = TypeVar("ModelT", bound=Model)
Spec = TypeVar("Spec")


class HostSections(msgspec.Struct, frozen=True, kw_only=True):
    """The valid parts of the sections that every site has, and the objects needed to read further files."""

    root: MappingNode
    directory: Path  # directory of the main file
    kinds: Kinds
    sources: Sources
    faults: Collector
    gateway: GatewaySection | None  # None if it has errors
    selection: Selection  # matches patterns of device/tag
    topics: Topics  # the uplinks, and the topics that are in use
    publish: tuple[PublishRule, ...]
    commands: tuple[CommandRule, ...]
    expose: tuple[ExposeRule, ...]
    supplies: Mapping[str, Supply] = {}  # the results of `Section.devices`, by section key


class SectionReader:
    """The context for reading one section. Field paths are relative to the section."""

    def __init__(self, key: str, host: HostSections, earlier: Mapping[str, SiteSection]) -> None:
        self.key: Final = key
        self.host: Final = host
        self.faults: Final = host.faults
        self.place: Final = host.root.places[key]
        """The position of the section's key."""
        node = host.root.items[key]
        self.node: Final[Node] = MappingNode(self.place) if is_null(node) else node
        self.result: Final = SiteSection()
        self._earlier: Final = earlier

    def model(self, model: type[ModelT]) -> ModelT | None:
        """Validate the section. If it has errors, report them and return None."""
        return self._validate_node(model, self.node, is_entry=False)

    def entries(self, model: type[ModelT]) -> Iterator[tuple[int, Node, ModelT]]:
        """Validate a section that is a list. Yield the index, node and model of each valid entry."""
        for index, node in enumerate(self.node.items if isinstance(self.node, Sequence) else ()):
            if (entry := self._validate_node(model, node, is_entry=True)) is not None:
                yield index, node, entry

    def _validate_node(self, model: type[ModelT], node: Node, *, is_entry: bool) -> ModelT | None:
        result: ModelT | None
        result, errors = validate(model, node, to_python(node), node.place if is_entry else self.place)
        for error in errors:
            self.faults.add(error)
        return None if errors else result

    def section(self, kind: type[Spec]) -> Spec | None:
        """Return the spec of a section that was read earlier, or None if it is absent or has errors."""
        return next((item.spec for item in self._earlier.values() if isinstance(item.spec, kind)), None)

    def is_written(self, key: str) -> bool:
        """Return whether the configuration has a top-level key, with or without errors."""
        return key in self.host.root.items

    def error(self, path: tuple[PathPart, ...], found: str, expected: str) -> None:
        """Report `found …, expected …` at a field path, or at the section's key if the path is empty."""
        self.faults.add((locate(self.node, path, self.place) if path else self.place, found, expected))

    def warning(self, path: tuple[PathPart, ...], found: str, expected: str) -> None:
        """Report a warning, as `error` reports an error."""
        self.faults.warn((locate(self.node, path, self.place) if path else self.place, found, expected))

    def with_files(self, model: ModelT, node: Node, *, owner: str = "") -> ModelT:
        """Check the files that a model names, watch them, and return the model with absolute paths.

        `owner` names the model in warnings about certificates. It defaults to the section's key.
        """
        model = resolve_file_paths(model, node, self.place, self.faults)
        for path, reference in named_files(model):
            self.result.files.append(path)
            if not reference.secret:
                self.result.certificates.append((owner or self.key, path))
        return model

    def reserve_topic(self, uplink: str, text: str, node: Node, *, purpose: str, owner: str) -> str:
        """Reserve a topic as `Topics.reserve` does, and mark its uplink as used."""
        self.result.uplinks.add(uplink)
        return self.host.topics.reserve(uplink, text, node, purpose=purpose, owner=owner)
