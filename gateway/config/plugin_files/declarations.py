"""Finds out which functions the plug-in files declare. It parses them, and never runs them."""

from __future__ import annotations

import ast
import hashlib
import stat
import sys
from collections.abc import Iterable, Iterator, Mapping
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from gateway.config.parsing.bounded_read import read_regular
from gateway.config.parsing.scalars import format_choices
from gateway.config.plugin_files.names import (
    DEFAULT_DIRECTORY,
    FILE_NAME,
    LIBRARIES,
    FunctionRole,
    PluginFunction,
    plugin_directory,
)

# Limit (Plug-in files): Size of a file.
# Beyond: The file cannot be used.
FILE_BYTES_MAX: Final = 4 << 20
_ARGUMENTS: Final = {
    FunctionRole.READ: (),
    FunctionRole.WRITE: ("field", "value"),
    FunctionRole.DECODER: ("payload",),
    FunctionRole.STEP: ("message",),
}
_BY_NAME: Final = (FunctionRole.READ, FunctionRole.WRITE)  # these also get a device's settings
_BY_DECORATOR: Final = (FunctionRole.DECODER, FunctionRole.STEP)


class Declaration(NamedTuple):
    """A function that a configuration may use. Its settings are the parameters after its role's own."""

    role: FunctionRole
    required_settings: tuple[str, ...]
    settings: tuple[str, ...] | None  # None if it takes any
    error: str | None  # why it cannot be called


class PluginFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file of the plug-in directory."""

    path: Path
    digest: str = ""  # SHA-256; empty if it is unreadable
    functions: Mapping[str, Declaration] = {}
    imports: tuple[str, ...] = ()  # the packages that it imports unconditionally
    error: str | None = None  # why none of its functions can be used

    def summary(self) -> str:
        """Return a line with the path, the digest and the functions."""
        functions = ", ".join(self.functions) or "no functions"
        return f"{self.path}: {functions}; sha256 {self.digest or 'unknown'}"

    def error_of(self, function: PluginFunction) -> str | None:
        """Return why one of its functions cannot be called."""
        declared = self.functions.get(function.name)
        if self.error or (declared is not None and declared.role is function.role):
            return self.error or (declared and declared.error)
        if function.role in _BY_NAME:
            return f"{self.path} has no function {function.name}"
        others = [name for name, other in self.functions.items() if other.role is function.role]
        hint = f", only {format_choices(others)}" if others else ""
        return f"{self.path} has no function {function.name} with @{function.role}{hint}"

    def errors(self) -> Iterator[str]:
        """Yield everything that is wrong with the file, whether or not a site uses it."""
        if self.error:
            yield self.error
            return
        yield from (declared.error for declared in self.functions.values() if declared.error)
        if not self.functions:
            yield f"{self.path} declares nothing: define `read`, or mark a function with @decoder or @step"
        elif FunctionRole.WRITE in self.functions and FunctionRole.READ not in self.functions:
            yield f"{self.path} has a function write, but no function read"
        libraries = self.path.with_name(LIBRARIES)
        for name in self.imports:
            if not (name in sys.modules or find_spec(name) or PathFinder.find_spec(name, [str(libraries)])):
                remedy = f"put it into {libraries}, for example with `pip install --target`"
                yield f"{self.path} imports {name}, which is missing: {remedy}"


def plugin_path(name: str) -> Path:
    """Return the path of a plug-in file, which may not exist."""
    return plugin_directory() / f"{name}.py"


def plugin_files() -> list[PluginFile]:
    """Read all plug-in files. Blocks."""
    return [read_plugin_file(path) for path in _paths()]


def _paths() -> list[Path]:
    return sorted(path for path in plugin_directory().glob("*.py") if not path.name.startswith("."))


def read_plugin_file(path: Path) -> PluginFile:
    """Read one plug-in file. Blocks."""
    try:
        source = read_regular(path, FILE_BYTES_MAX)
        shared = _writable_by_others(path) if path.parent == DEFAULT_DIRECTORY else None
    except OSError as error:
        reason = (
            "does not exist" if isinstance(error, FileNotFoundError) else f"is unreadable: {error.strerror}"
        )
        return PluginFile(path=path, error=f"{path} {reason}")
    file = PluginFile(path=path, digest=hashlib.sha256(source).hexdigest())
    if shared is not None:
        remedy = f"sudo chown root {shared} && sudo chmod go-w {shared}"
        return msgspec.structs.replace(file, error=f"others than root can change {path}: run `{remedy}`")
    if not FILE_NAME.fullmatch(path.stem):
        return msgspec.structs.replace(file, error=f"{path} needs a name of letters, digits, _ and -")
    try:
        statements = ast.parse(source, path).body
    except (SyntaxError, ValueError, RecursionError) as error:
        where = f", line {error.lineno}" if isinstance(error, SyntaxError) and error.lineno else ""
        return msgspec.structs.replace(file, error=f"{path}{where}: {type(error).__name__}: {error.args[0]}")
    return msgspec.structs.replace(
        file, functions=dict(_declarations(path, statements)), imports=tuple(_imports(statements))
    )


def misplaced_code(writable: Iterable[Path]) -> tuple[Path, Path] | None:
    """Return a place from which plug-in code is loaded, and the one of `writable` that it overlaps."""
    directory = plugin_directory()
    libraries = directory / LIBRARIES
    for other in writable:
        for path in (directory, libraries, *_paths()):
            if path.resolve().is_relative_to(other.resolve()):
                return path, other
        if other.resolve().is_relative_to(libraries.resolve()):
            return libraries, other
    return None


def _writable_by_others(file: Path) -> Path | None:
    for path in (file, file.parent, *filter(Path.exists, [file.with_name(LIBRARIES)])):
        status = path.stat()
        if status.st_uid or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            return path
    return None


def _declarations(path: Path, statements: list[ast.stmt]) -> Iterator[tuple[str, Declaration]]:
    for node in statements:
        if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        decorators = {ast.unparse(decorator).rpartition(".")[2] for decorator in node.decorator_list}
        roles = [role for role in _BY_DECORATOR if role in decorators]
        roles += [role for role in _BY_NAME if role == node.name]
        if roles:
            yield node.name, _declaration(f"{path}, line {node.lineno}", node, roles[0])


def _declaration(place: str, node: ast.FunctionDef | ast.AsyncFunctionDef, role: FunctionRole) -> Declaration:
    own, parameters = _ARGUMENTS[role], node.args
    positional = [parameter.arg for parameter in (*parameters.posonlyargs, *parameters.args)]
    keywords = dict(zip((item.arg for item in parameters.kwonlyargs), parameters.kw_defaults, strict=True))
    required = positional[len(own) : len(positional) - len(parameters.defaults)]
    required += [name for name, default in keywords.items() if default is None]
    error = None
    if isinstance(node, ast.AsyncFunctionDef):
        error = f"{place}: found `async def {node.name}`, expected `def`: the function may block"
    elif len(positional) < len(own) or (required and role not in _BY_NAME):
        error = f"{place}: found {node.name}({', '.join(positional)}), expected {node.name}({', '.join(own)})"
    settings = None if parameters.kwarg else (*positional[len(own) :], *keywords)
    return Declaration(role, tuple(required), settings, error)


def _imports(statements: list[ast.stmt]) -> Iterable[str]:
    names: list[str] = []
    for node in statements:
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            names.append(node.module)
    return dict.fromkeys(name.partition(".")[0] for name in names)
