"""Expressions over tags: `pump-1/power + pump-2/power`, with names as they stand in the configuration.

A name has letters, digits and `. _ -`, and `/` between device and tag, all without spaces: so a minus or a
division between two names has spaces around it. What would have two meanings is refused, never guessed.
`sum(feeder-*/power)` is of every tag that the pattern matches, without the one that is calculated.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.core.pattern import glob
from gateway.core.time_spans import OVER_NUMBERS, OVER_TRUTH
from gateway.pipeline.translate.expression import (
    ARGUMENTS_MAX,
    FUNCTIONS,
    NAMES,
    NODES_MAX,
    SOURCE_CHARACTERS_MAX,
    Expression,
    ExpressionError,
    Kind,
    compile_text,
)
from gateway.pipeline.translate.faults import nearest

OWN_NAMES: Final = tuple(name for name in NAMES if name != "value")
_WORDS: Final = frozenset({"and", "or", "not", "if", "else", "True", "False", *OWN_NAMES})
_OVER_MANY: Final = ("sum", "mean", "min", "max", "any", "all", "count", "median", "vote", "unusual")
_NAME: Final = r"[^\W_][\w.\-]*"
_PATTERN: Final = r"(?=[\w.\-/]*\*)[\w.\-*]+/[\w.\-*]+"
_PIECE: Final = re.compile(
    rf"""(?P<text>'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
    rf"""|(?P<before>\bprev\s*\(\s*(?P<of>{_NAME}(?:/{_NAME})?)\s*\))"""
    rf"""|(?P<over>\b(?:{"|".join(_OVER_MANY)})\s*\(\s*)(?P<pattern>{_PATTERN})(?=\s*\))"""
    rf"""|(?P<tag>{_NAME}/{_NAME}(?:/{_NAME})*)"""
    r"""|(?P<number>0[xX][0-9a-fA-F]+|0[bB][01]+|(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)"""
    rf"""(?![\w.])|(?P<name>{_NAME})"""
)
_STAND_IN: Final = re.compile(r"_(\d+)_")  # no name starts with _


class Input(msgspec.Struct, frozen=True):
    """What an expression uses of a tag: its value, or the one before."""

    tag: str  # device/tag
    is_before: bool = False


class Calculation(msgspec.Struct, frozen=True):
    """A compiled expression over tags: its `call` takes what `names` say, then the values of `inputs`."""

    expression: Expression
    names: tuple[str, ...]  # of OWN_NAMES
    inputs: tuple[Input, ...]


def compile_over_tags(
    source: str, *, device: str, kinds: Mapping[str, Kind], result: Kind, tag: str = "", value: str = ""
) -> Calculation:
    """Compile an expression of a tag of `device`, where `prev` is of the kind `result`.

    `kinds` has what there is by device/tag. `tag` is the one that is calculated, which no pattern means,
    `value` the one, if any, that this name stands for. Raises `ExpressionError`.
    """
    if len(source) > SOURCE_CHARACTERS_MAX:
        expected = f"at most {SOURCE_CHARACTERS_MAX}"
        raise ExpressionError(f"{len(source)} characters, ending", expected, position=len(source))
    writing = _Writing(source, device, kinds, value, tag)
    text = _PIECE.sub(writing.replaced, source)
    known = {"prev": result, "dt": Kind.FLOAT, "now": Kind.FLOAT}
    known |= {f"_{place}_": kinds[one.tag] for place, one in enumerate(writing.inputs)}
    try:
        expression = _compiled(text, tuple(known.items()), NODES_MAX + len(writing.inputs))
    except ExpressionError as error:
        raise writing.in_words(error) from None
    used = tuple(name for name in expression.names if name in OWN_NAMES)
    return Calculation(msgspec.structs.replace(expression, source=source), used, tuple(writing.inputs))


@functools.lru_cache(maxsize=1024)
def _compiled(text: str, known: tuple[tuple[str, Kind], ...], nodes_max: int) -> Expression:
    """Tags of one template share theirs, and so do the points of one bridge: only their inputs differ."""
    return compile_text(text, dict(known), nodes_max=nodes_max, detects=True)


class _Writing:
    """Puts a stand-in for each tag, and knows afterwards what stood where."""

    def __init__(self, source: str, device: str, kinds: Mapping[str, Kind], value: str, tag: str) -> None:
        self._source = source
        self._device = device
        self._tag = tag
        self._kinds = kinds
        self._value = value
        self._moved: list[tuple[int, int]] = []  # (end in the text with stand-ins, by how much it is off)
        self._off = 0
        self._places: dict[Input, int] = {}
        self.inputs: list[Input] = []

    def replaced(self, found: re.Match[str]) -> str:
        if found["before"] is not None:
            return self._stand_in(
                found, Input(self._resolved(found["of"], found.start("of")), is_before=True)
            )
        if found["pattern"] is not None:
            matched = self._all_of(found["pattern"], found.start("pattern"), found["over"])
            return self._moved_to(found, found["over"] + matched)
        if found["tag"] is not None:
            return self._stand_in(found, Input(self._resolved(found["tag"], found.start())))
        name = found["name"]
        if name is None or name in _WORDS:
            return found[0]
        is_call = self._source[found.end() :].lstrip().startswith("(")
        if name in FUNCTIONS and (is_call or self._full(name) not in self._kinds):
            return found[0]
        return self._stand_in(found, Input(self._resolved(name, found.start())))

    def in_words(self, error: ExpressionError) -> ExpressionError:
        """The same with what the user wrote."""
        position = error.position
        for end, off in reversed(self._moved):
            if error.position > end:
                position = error.position + off
                break
        found = error.found.removesuffix(f" at character {error.position}")
        return ExpressionError(
            self._named(found), self._named(error.expected), position=min(position, len(self._source) + 1)
        )

    def _named(self, text: str) -> str:
        return _STAND_IN.sub(lambda found: self._shown(int(found[1])), text)

    def _shown(self, place: int) -> str:
        if place >= len(self.inputs):
            return f"_{place}_"
        one = self.inputs[place]
        return f"prev({one.tag})" if one.is_before else one.tag

    def _all_of(self, pattern: str, start: int, function: str) -> str:
        matches = glob(pattern).fullmatch
        names = [name for name in self._kinds if name != self._tag and matches(name)]
        if not 1 <= len(names) <= ARGUMENTS_MAX:
            expected = f"a pattern that matches 1 to {ARGUMENTS_MAX} tags"
            raise ExpressionError(f"{pattern!r}, which matches {len(names)}", expected, position=start + 1)
        if len(names) == 1 and function.startswith(("min", "max", "median", "vote", "unusual")):
            names *= 2  # these take two at least
        return ", ".join([self._place_of(Input(name)) for name in names])

    def _place_of(self, one: Input) -> str:
        place = self._places.setdefault(one, len(self.inputs))
        if place == len(self.inputs):
            self.inputs.append(one)
        return f"_{place}_"

    def _stand_in(self, found: re.Match[str], one: Input) -> str:
        return self._moved_to(found, self._place_of(one))

    def _moved_to(self, found: re.Match[str], text: str) -> str:
        end = found.end() - self._off
        self._off += len(found[0]) - len(text)
        self._moved.append((end - (len(found[0]) - len(text)), self._off))
        return text

    def _full(self, name: str) -> str:
        if name == "value" and self._value:
            return self._value
        return name if "/" in name else f"{self._device}/{name}"

    def _resolved(self, name: str, start: int) -> str:
        full = self._full(name)
        if full in self._kinds:
            return full
        if name == "value":
            expected = "tags by their names; value is what a device gives, of a tag with an address"
        elif name in OVER_NUMBERS + OVER_TRUTH:
            expected = f"every: 15m or over: 1h beside expr, as {name} is a function over time"
        elif all(map(self._is_operand, parts := re.split(r"([/\-])", name))):
            expected = f"spaces around what is calculated: {' '.join(parts)!r}"
        else:
            expected = f"device/tag, or a tag of {self._device}{nearest(full, self._kinds)}"
        raise ExpressionError(f"the name {name[:80]!r}", expected, position=start + 1)

    def _is_operand(self, part: str) -> bool:
        """Whether a part of a name that there is not would be something between operators."""
        return part in {"/", "-"} or part.isdecimal() or part in _WORDS or self._full(part) in self._kinds
