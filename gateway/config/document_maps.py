"""Maps for documents by name, as routes and `gateway test-maps` name them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from gateway.config.documents import DocumentMap, read_document_map
from gateway.config.faults import Collector
from gateway.config.maps import FLEET_DIRECTORY, OWN_DIRECTORY
from gateway.config.sources import Sources

DIRECTORY: Final = "documents"  # in a folder of maps
PATTERN: Final = "*/*.yaml"


class DocumentMaps:
    """The site's own, `maps/documents/*/NAME.yaml` beside its main file, the fleet's, and the gateway's."""

    def __init__(self, home: Path, installed: Sequence[Path], sources: Sources | None = None) -> None:
        """`home`: the directory of the main file."""
        self._sources: Final = sources or Sources()
        self._own: Final = home / OWN_DIRECTORY / DIRECTORY
        self.paths: Final[dict[str, Path]] = {}
        """The site's own go first."""
        for directory, pattern in (
            (self._own, PATTERN),
            (home / FLEET_DIRECTORY, f"*/{DIRECTORY}/{PATTERN}"),
            *((one / DIRECTORY, PATTERN) for one in installed),
        ):
            for path in self._sources.matches(directory, pattern):
                self.paths.setdefault(path.stem, path)

    def load(self, name: str, faults: Collector) -> DocumentMap | None:
        """The map with this name, which is one of `paths`; what is wrong with it is told."""
        return read_document_map(self.paths[name], faults, self._sources.read)

    def own_of(self, names: Iterable[str]) -> list[Path]:
        """The files of those that are the site's own, and of the shapes that they use."""
        found: dict[Path, None] = {}
        for name in names:
            path = self.paths.get(name)
            if path is not None and path.is_relative_to(self._own):
                one = self.load(name, Collector())
                found |= dict.fromkeys((path, *(() if one is None else one.shared.files)))
        return [path for path in found if path.is_relative_to(self._own)]
