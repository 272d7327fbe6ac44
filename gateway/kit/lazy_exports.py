"""Imports the names of a public module on first use, so that a plug-in loads only the parts that it needs.

The module's `.pyi` file lists the imports, both for type checkers and for this loader.
"""

from __future__ import annotations

import ast
from pathlib import Path
from typing import Any


def export_lazily(namespace: dict[str, Any]) -> None:
    """Add `__all__`, `__dir__` and `__getattr__` to the globals of a module, according to its stub."""
    stub = Path(namespace["__file__"]).with_suffix(".pyi")
    sources = {
        alias.asname or alias.name: (statement.module, alias.name)
        for statement in ast.parse(stub.read_bytes(), stub).body
        if isinstance(statement, ast.ImportFrom) and statement.module
        for alias in statement.names
    }

    def load(name: str) -> object:
        if name not in sources:
            raise AttributeError(f"module {namespace['__name__']!r} has no attribute {name!r}")
        module, attribute = sources[name]
        namespace[name] = getattr(__import__(module, fromlist=[attribute]), attribute)
        return namespace[name]

    namespace.update(__all__=sorted(sources), __dir__=lambda: list(sources), __getattr__=load)
