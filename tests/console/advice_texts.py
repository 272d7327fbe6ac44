"""Collects the messages of the running gateway from its source."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

from tests.system.waiting import ROOT

# These run in a terminal, or report errors of the configuration, which forms word with their own labels.
_ELSEWHERE = re.compile(
    r"/(cli|tools|config|terminal|editing|plan|demo|settings|api|console|backup|repository|pairing|validation)/"
    r"|(cli|config|models|keys|_link|tag|hooks|schema|samples|dialect|plugin)\.py$"
)
_DECLARATIONS = {"Field", "Problem", "fault", "FormHints", "Route", "Option", "Meta"}
_CANDIDATE = re.compile(r"""["'].*(`|\w_\w+ | \w+_\w|set \w+: )""")


def runtime_messages() -> list[str]:
    """Return each text of several words that may contain a command or a key. `X` stands for a variable."""
    messages = set()
    for path in (*(ROOT / "gateway").rglob("*.py"), *(ROOT / "drivers").rglob("*.py")):
        if not _ELSEWHERE.search(f"/{path.relative_to(ROOT)}") and _CANDIDATE.search(
            text := path.read_text()
        ):
            messages.update(_texts(ast.parse(text)))
    return sorted(text for text in messages if text.count(" ") > 1 and re.search("[`_:]", text))


def _texts(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.Expr(value=ast.Constant()):  # a docstring
            return
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)) if name in _DECLARATIONS:
            return
        case ast.Constant(value=str(text)):
            yield re.sub(r"\{\w+\}", "X", text)
        case ast.JoinedStr(values=parts):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else "X" for part in parts)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _texts(child)
