"""Edge Gateway: field protocols to MQTT and back.

Start with `gateway.runtime.runtime` for the running process and `gateway.core.feature` for the plug-in
contract. This module only keeps the import paths of earlier releases working.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import Final

MOVED: Final = {
    "gateway.alarms": "gateway.features.alarms",
    "gateway.backup": "gateway.features.backup",
    "gateway.cache": "gateway.cluster.cache",
    "gateway.cli.fleet": "gateway.fleet.cli",
    "gateway.commands": "gateway.pipeline.commands",
    "gateway.consensus": "gateway.cluster.consensus",
    "gateway.delivery": "gateway.pipeline.delivery",
    "gateway.demo": "gateway.features.demo",
    "gateway.documents": "gateway.features.documents",
    "gateway.edge": "gateway.pipeline.bridges",
    "gateway.explain": "gateway.features.explain",
    "gateway.flow": "gateway.pipeline.flow",
    "gateway.intelligence": "gateway.features.forecasts",
    "gateway.journal": "gateway.pipeline.journal",
    "gateway.management": "gateway.api.management",
    "gateway.maps": "gateway.pipeline.maps",
    "gateway.notifications": "gateway.features.alarms.notifications",
    "gateway.patients": "gateway.features.documents.patients",
    "gateway.plan": "gateway.pipeline.plan",
    "gateway.probe": "gateway.client.probe",
    "gateway.simulate": "gateway.client.simulate",
    "gateway.status": "gateway.pipeline.status",
    "gateway.storage": "gateway.cluster.storage",
    "gateway.sync": "gateway.features.shadows",
    "gateway.translate": "gateway.pipeline.translate",
    "gateway.users": "gateway.api.users",
    "gateway.windows": "gateway.pipeline.windows",
}
"""The current name of each package or module that has moved. The longest matching entry applies."""


class _Alias:
    """Loads an old name as the very module that has the new name."""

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
    """Finds the modules of `MOVED` by their old names."""

    @staticmethod
    def find_spec(name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        prefix = name if name.startswith("gateway.") else ""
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
