"""Cached line coverage and duration of each test.

Lines are relative to the start of their function, so other edits to the file do not invalidate them. If a
function has changed, every test that ran it counts as reaching all of its lines.
"""

from __future__ import annotations

import ast
import hashlib
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from tests.simulation.code_mutants import CodeMutant


class Function(NamedTuple):
    """A function or method that is not nested in another function."""

    name: str  # includes the file path
    lines: range
    digest: str  # of its text


class Reach(msgspec.Struct):
    """The coverage and duration of one test."""

    seconds: float  # CPU time
    digest: str  # of the test's file
    functions: dict[str, tuple[str, list[int]]]  # by name: the digest, and its lines that ran


class Source:
    """The files to mutate."""

    def __init__(self, root: Path, paths: list[str]) -> None:
        self._root: Final = root
        self.functions: Final = {path: list(_functions_of(root, path)) for path in paths}

    def reach(self, seconds: float, test: Path, ran: dict[str, list[int]]) -> Reach:
        """Build a test's coverage record from `ran`, the executed lines by file."""
        covered: dict[str, tuple[str, list[int]]] = {}
        for path, lines in ran.items():
            for function in self.functions[path]:
                if inside := [line - function.lines.start for line in lines if line in function.lines]:
                    covered[function.name] = function.digest, inside
        return Reach(round(seconds, 4), digest_of(test), covered)

    def function_of(self, mutant: CodeMutant) -> Function:
        """Return the function that contains the mutant."""
        return next(function for function in self.functions[mutant.path] if mutant.line in function.lines)

    def is_reached(self, mutant: CodeMutant, reach: Reach) -> bool:
        """Return whether a test runs the mutated code."""
        function = self.function_of(mutant)
        digest, ran = reach.functions.get(function.name, ("", []))
        if digest != function.digest:
            return bool(ran)
        start = function.lines.start
        return any(line + start in mutant.lines for line in ran)


def digest_of(path: Path) -> str:
    """Return a short hash of the file for change detection."""
    return hashlib.sha256(path.read_bytes()).hexdigest()[:12]


def _functions_of(root: Path, path: str) -> list[Function]:
    text = (root / path).read_text()
    lines = text.splitlines()
    functions = []

    def visit(node: ast.AST, name: str) -> None:
        for child in ast.iter_child_nodes(node):
            if isinstance(child, ast.ClassDef):
                visit(child, f"{name}.{child.name}" if name else child.name)
            elif isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
                inside = range(child.lineno, (child.end_lineno or child.lineno) + 1)
                body = "\n".join(lines[inside.start - 1 : inside.stop - 1])
                inner = f"{path} {name}.{child.name}" if name else f"{path} {child.name}"
                functions.append(Function(inner, inside, hashlib.sha256(body.encode()).hexdigest()[:12]))

    visit(ast.parse(text), "")
    return functions
