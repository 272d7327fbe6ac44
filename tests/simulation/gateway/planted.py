"""Faults that are planted in the product to measure the simulator. `planted.yaml` lists them.

A child process applies the edits as it imports the modules, so no file changes. This module must therefore
import nothing from the product.
"""

from __future__ import annotations

import multiprocessing
import sys
from concurrent.futures import ProcessPoolExecutor
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_loader
from pathlib import Path
from types import CodeType
from typing import NamedTuple

import yaml

ROOT = Path(__file__).parents[3]


class PlantedFault(NamedTuple):
    name: str
    parts: list[str]  # sites without them are skipped
    edits: list[dict[str, str]]  # each has a `file`, and the `old` and `new` text

    def sources(self) -> dict[str, str]:
        """Return the edited source of each file. Raises `ValueError` if an edit no longer applies."""
        sources: dict[str, str] = {}
        for edit in self.edits:
            file, old = edit["file"], edit["old"]
            source = sources.get(file) or (ROOT / file).read_text()
            if (count := source.count(old)) != 1:
                raise ValueError(
                    f"planted.yaml: {self.name}: {file} has {old!r} {count} times, expected once"
                )
            sources[file] = source.replace(old, edit["new"])
        return sources

    def start_process(self) -> ProcessPoolExecutor:
        """Return an executor with one process, whose product has this fault."""
        return ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), _plant, (self.sources(),))


def load_faults() -> dict[str, PlantedFault]:
    entries = yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
    return {
        name: PlantedFault(name, entry.get("with", []), entry["edits"]) for name, entry in entries.items()
    }


class _EditedModule(SourceFileLoader):
    """Finds and loads one module from a given source, without reading or writing cached bytecode."""

    def __init__(self, file: str, source: str) -> None:
        super().__init__(file.removesuffix(".py").replace("/", "."), str(ROOT / file))
        self._source = source

    def find_spec(self, name: str, *_where: object) -> ModuleSpec | None:
        return spec_from_loader(name, self) if name == self.name else None

    def get_code(self, _name: str) -> CodeType:
        return self.source_to_code(self._source, self.path)


def _plant(sources: dict[str, str]) -> None:
    for file, source in sources.items():
        module = _EditedModule(file, source)
        assert module.name not in sys.modules, f"{file} was imported before its edit"
        sys.meta_path.insert(0, module)
