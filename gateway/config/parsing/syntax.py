"""Translates YAML syntax errors into helpful messages for the most common mistakes."""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

import yaml

from gateway.config.parsing.mistakes import with_space
from gateway.config.parsing.scalars import clip

_OPEN_BRACE: Final = re.compile(r""":\s+(\{[^{}"',:]*\}(?:[^\s,{}]|\{[^{}]*\})+)""")  # topic: {device}/{tag}
# {topic: plant/{device}/{tag}}, {description: {a} b}
_INNER_BRACE: Final = re.compile(r""":\s+((?:[^\s,{}"'\[][^,{}:]*+)?\{\w+\}(?:[^,{}#]|\{\w+\})*+)""")
_KEY: Final = re.compile(r":[ \t]|:\r?$")
_LAST_WORD: Final = re.compile(r"[ ;]([a-z_]{1,40})$")
_NO_SPACE_AFTER_DASH: Final = re.compile(r" *-([a-z_]+): ")
_EQUALS_SIGN: Final = re.compile(r"([a-z_]+) *=")
# as copied from a web page, or typed with an input method
_LOOKALIKE: Final = re.compile(r"[ -]*(?:\w+:?)?([\u00a0\u3000\uff1a])")
_LOOKALIKES: Final = {
    "\u00a0": ("a no-break space", "an ordinary space"),
    "\u3000": ("a full-width space", "an ordinary space"),
    "\uff1a": ("a full-width colon", "an ordinary colon and a space"),
}
_RESERVED_FIRST_CHARACTERS: Final = frozenset("*%@`")  # a string that starts with one of these must be quoted


class YamlSyntaxProblem(NamedTuple):
    """A YAML syntax error. Line and column are zero-based and count characters."""

    line: int
    column: int
    found: str
    expected: str


def describe_yaml_error(error: yaml.YAMLError, text: str) -> YamlSyntaxProblem:
    """Describe a YAML error, at the position where the parser stopped or where the offending construct
    starts.
    """
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    if mark is None:  # error from PyYAML's reader: a character that YAML forbids
        position = getattr(error, "position", 0) or 0
        before = text[:position]
        column = position - before.rfind("\n") - 1
        return YamlSyntaxProblem(before.count("\n"), column, "a control character", "printable text")
    lines = text.splitlines()
    line = _line_at(lines, mark.line)
    if "\t" in line[: len(line) - len(line.lstrip())]:
        return YamlSyntaxProblem(mark.line, mark.column, "a tab in the indentation", "spaces")
    problem = str(getattr(error, "problem", None) or "text that is not YAML")
    context = str(getattr(error, "context", None) or "")
    context_mark = getattr(error, "context_mark", None)
    mistake = (
        None
        if context_mark is None
        else _unterminated_problem(problem, context, context_mark, mark, _line_at(lines, context_mark.line))
    )
    if "mapping values are not allowed" in problem:
        mistake = _unexpected_colon(lines, mark)
    mistake = mistake or _problem_at_mark(problem, context, mark, line)
    more = f", {clip(context)}" if context else ""
    return mistake or YamlSyntaxProblem(
        mark.line, mark.column, f"invalid YAML ({clip(problem)})", f"YAML 1.2{more}"
    )


def _unterminated_problem(
    problem: str, context: str, context_mark: Any, mark: Any, line: str
) -> YamlSyntaxProblem | None:
    """Describe an error caused by an unterminated construct that starts earlier, or return None."""
    rest = line[context_mark.column :]
    if "quoted scalar" in context:
        return YamlSyntaxProblem(
            context_mark.line,
            context_mark.column,
            "an unterminated quoted string",
            f"a closing {rest[:1]}",
        )
    if "expected ':'" in problem:
        return _without_key(context_mark.line, context_mark.column, line)
    if rest[:1] in {"{", "["} and context_mark.line != mark.line:
        expected = "a comma or }" if rest[0] == "{" else "a comma or ]"
        return YamlSyntaxProblem(
            context_mark.line,
            context_mark.column,
            f"{rest[0]} that is still unclosed at line {mark.line + 1}",
            expected,
        )
    return None


def _problem_at_mark(problem: str, context: str, mark: Any, line: str) -> YamlSyntaxProblem | None:
    """Describe an error at the position where the parser stopped, or return None."""
    inner = (match for match in _INNER_BRACE.finditer(line) if match.start(1) <= mark.column < match.end(1))
    braces = next(inner, None) or _OPEN_BRACE.search(line)
    if braces is not None and braces.end(1) > mark.column:
        excerpt = clip(braces[1].rstrip())
        return YamlSyntaxProblem(mark.line, braces.start(1), f"{excerpt} without quotes", f'"{excerpt}"')
    word = _LAST_WORD.search(line, 0, mark.column) if line[mark.column : mark.column + 1] == ":" else None
    if word is not None and "expected ',' or '}'" in problem:
        expected = "a comma between the entries, or quotes around a text that has a colon"
        return YamlSyntaxProblem(mark.line, word.start(1), f"no comma before '{word[1]}:'", expected)
    column = mark.column - 1 if line[mark.column - 1 : mark.column] == "*" else mark.column
    if line[column : column + 1] in _RESERVED_FIRST_CHARACTERS and column < len(line):
        return YamlSyntaxProblem(
            mark.line, column, f"a string that starts with {line[column]}", "quotes around it"
        )
    if "block" in context and problem.startswith("did not find expected") and not line[: mark.column].strip():
        found_text = f"a line that starts in column {mark.column + 1}"
        return YamlSyntaxProblem(
            mark.line, mark.column, found_text, "the same indentation as the other entries of its block"
        )
    return None


def _unexpected_colon(lines: list[str], mark: Any) -> YamlSyntaxProblem | None:
    """Describe a colon in a value. Often the value started in the line above, which has the mistake."""
    line = _line_at(lines, mark.line)
    if _KEY.search(line[: mark.column]):
        return YamlSyntaxProblem(mark.line, mark.column, "a colon in a text", "quotes around the text")
    earlier = reversed(range(min(mark.line, len(lines))))
    number = next((number for number in earlier if lines[number].strip()[:1] not in {"", "#"}), None)
    if number is None:
        return None
    above = lines[number]
    if (lookalike := _lookalike(number, above) or _lookalike(mark.line, line)) is not None:
        return lookalike
    if (dash := _NO_SPACE_AFTER_DASH.match(above)) is not None:
        expected = f"- {dash[1]}, with a space after the dash"
        return YamlSyntaxProblem(number, dash.start(1) - 1, f"'-{dash[1]}'", expected)
    column = len(above) - len(above.lstrip(" -"))
    if not _KEY.search(above):
        return _without_key(number, column, above)
    start = len(line) - len(line.lstrip(" "))
    return YamlSyntaxProblem(
        mark.line,
        start,
        f"a key in column {start + 1}, below a key that already has a value",
        f"the same indentation as that key (column {column + 1})",
    )


def _without_key(number: int, column: int, line: str) -> YamlSyntaxProblem:
    """Describe a line that should be `key: value`."""
    text = line[column:].partition(" #")[0].strip()
    if (lookalike := _lookalike(number, line)) is not None:
        return lookalike
    if (spaced := with_space(text)) is not None:
        return YamlSyntaxProblem(number, column, f"'{clip(text)}'", spaced[1])
    if (key := _EQUALS_SIGN.match(text)) is not None:
        return YamlSyntaxProblem(number, column, f"'{clip(key[0])}'", f"{clip(key[1])}: VALUE, with a colon")
    return YamlSyntaxProblem(number, column, f"'{clip(text)}' alone", "KEY: VALUE")


def _lookalike(number: int, line: str) -> YamlSyntaxProblem | None:
    match = _LOOKALIKE.match(line)
    return None if match is None else YamlSyntaxProblem(number, match.start(1), *_LOOKALIKES[match[1]])


def _line_at(lines: list[str], number: int) -> str:
    return lines[number] if number < len(lines) else ""
