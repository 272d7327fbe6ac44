"""Edge Gateway: field protocols to MQTT and back.

Start with `gateway.runtime.runtime` for the running process and `gateway.core.feature` for the plug-in
contract. This module only keeps the import paths of earlier releases working.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import Final


class _Alias:
    """An import loader that makes an old module name refer to the same module object as the new name."""

    def __init__(self, new_name: str) -> None:
        self._new_name: Final = new_name

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._new_name)

    def get_code(self, _name: str) -> CodeType:
        """Return the code that `python -m OLD_NAME` runs."""
        source = f"import runpy; runpy.run_module({self._new_name!r}, run_name='__main__', alter_sys=True)"
        return compile(source, "<moved module>", "exec")


class _MovedModules:
    """An import finder that resolves the old module names in `MOVED`."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, _target: object = None) -> ModuleSpec | None:
        if not name.startswith(("gateway.", "drivers.")):
            return None
        prefix, parent, spec = name, name.rpartition(".")[0], PathFinder.find_spec(name, path)
        if spec and spec.origin and getattr(sys.modules.get(parent), "__name__", "") == parent:
            return None  # a current name does not need the table, which is large
        from gateway.moved_modules import MOVED

        while prefix and prefix not in MOVED:
            prefix = prefix.rpartition(".")[0]
        if not prefix:
            return None
        new_name = MOVED[prefix] + name.removeprefix(prefix)
        spec = find_spec(new_name)
        if spec is None:
            return None
        is_package = spec.submodule_search_locations is not None
        return ModuleSpec(name, _Alias(new_name), origin=spec.origin, is_package=is_package)  # type: ignore[arg-type]  # importlib.abc is slow to import


sys.meta_path.insert(0, _MovedModules)
