"""Looks up document maps by the names used in routes and in `gateway test-maps`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from gateway.config.faults import Collector
from gateway.config.mapfiles.documents import DocumentMap, read_document_map
from gateway.config.mapfiles.maps import FLEET_DIRECTORY, SITE_MAPS_DIRECTORY
from gateway.config.parsing.sources import Sources

DIRECTORY: Final = "documents"  # subdirectory of a maps folder
PATTERN: Final = "*/*.yaml"


class DocumentMaps:
    """The available document maps: the site's (`maps/documents/*/NAME.yaml` next to the main file), the
    fleet's and the built-in ones.
    """

    def __init__(self, config_dir: Path, installed: Sequence[Path], sources: Sources | None = None) -> None:
        """The first argument is the directory of the main configuration file."""
        self._sources: Final = sources or Sources()
        self._site_dir: Final = config_dir / SITE_MAPS_DIRECTORY / DIRECTORY
        self.paths: Final[dict[str, Path]] = {}
        """Map name → file. The site's own maps take precedence."""
        for directory, pattern in (
            (self._site_dir, PATTERN),
            (config_dir / FLEET_DIRECTORY, f"*/{DIRECTORY}/{PATTERN}"),
            *((maps_dir / DIRECTORY, PATTERN) for maps_dir in installed),
        ):
            for path in self._sources.matches(directory, pattern):
                self.paths.setdefault(path.stem, path)

    def load(self, name: str, errors: Collector) -> DocumentMap | None:
        """Load the named map, which must be in `paths`, and report its errors to the collector."""
        return read_document_map(self.paths[name], errors, self._sources.read)

    def site_files(self, names: Iterable[str]) -> list[Path]:
        """Return the site's own files among the named maps and the shape files that they use."""
        files: dict[Path, None] = {}
        for name in names:
            path = self.paths.get(name)
            if path is not None and path.is_relative_to(self._site_dir):
                document_map = self.load(name, Collector())
                files |= dict.fromkeys((path, *(() if document_map is None else document_map.shared.files)))
        return [path for path in files if path.is_relative_to(self._site_dir)]
