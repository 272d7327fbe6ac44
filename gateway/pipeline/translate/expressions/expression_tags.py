"""Expressions over tags, such as `pump-1/power + pump-2/power`, with names as in the configuration.

A name has letters, digits and `. _ -`, and `/` between device and tag, all without spaces. A minus or
division between two names therefore needs spaces around it. Ambiguous input is rejected.
`sum(feeder-*/power)` covers every tag that matches the pattern, except the calculated tag itself
and arrays. `temperatures[3]` is an element of an array.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Container, Mapping
from typing import Final

import msgspec

from gateway.core.aggregates.time_spans import BOOLEAN_FUNCTIONS, NUMERIC_FUNCTIONS
from gateway.core.expression_tokens import RESERVED_WORDS, SPECIAL_NAMES, TOKEN
from gateway.core.matching.pattern import matching_names
from gateway.core.values.raw_conversion import ValueForm
from gateway.pipeline.translate.errors import did_you_mean
from gateway.pipeline.translate.expressions.expression import (
    ARGUMENTS_MAX,
    FUNCTIONS,
    NODES_MAX,
    SOURCE_CHARACTERS_MAX,
    Expression,
    ExpressionError,
    Kind,
    compile_text,
)
from gateway.pipeline.translate.expressions.expression_quality import QUALITY_FUNCTIONS

_PLACEHOLDER: Final = re.compile(r"_(\d+)_")  # no name starts with _


class Input(msgspec.Struct, frozen=True):
    """An input of an expression: the current or the previous value of a tag."""

    tag: str  # device/tag
    is_before: bool = False


class Calculation(msgspec.Struct, frozen=True):
    """A compiled expression over tags. Its `call` takes the values of `names`, then those of `inputs`."""

    expression: Expression
    names: tuple[str, ...]  # subset of SPECIAL_NAMES
    inputs: tuple[Input, ...]


class TagKinds:
    """The types of the tags that expressions can use, by device and tag."""

    def __init__(self, by_device: Mapping[str, Mapping[str, Kind | ValueForm]]) -> None:
        self._by_device: Final = by_device
        self._hints: Final[dict[str, str]] = {}  # each device of a template repeats a misspelt name

    def __contains__(self, name: str) -> bool:
        device, _, tag = name.partition("/")
        return tag in self._by_device.get(device, ())

    def __getitem__(self, name: str) -> Kind | ValueForm:
        device, _, tag = name.partition("/")
        return self._by_device[device][tag]

    def hint(self, name: str) -> str:
        """Return a suggestion for an unknown tag: another one of its device, or else of another device."""
        if name not in self._hints:
            device, _, tag = name.partition("/")
            if device in self._by_device:
                names = [f"{device}/{other}" for other in self._by_device[device]]
            else:
                names = [f"{other}/{tag}" for other, tags in self._by_device.items() if tag in tags]
            self._hints[name] = did_you_mean(name, names)
        return self._hints[name]

    def matching(self, pattern: str) -> list[str]:
        """Return the tags that match `device/tag`, without arrays."""
        devices, _, tags = pattern.partition("/")
        return [
            f"{device}/{tag}"
            for device in matching_names(devices, self._by_device)
            for tag in matching_names(tags, self._by_device[device])
            if isinstance(self._by_device[device][tag], Kind)
        ]


def compile_over_tags(
    source: str,
    *,
    device: str,
    kinds: TagKinds,
    result: Kind,
    tag: str = "",
    value: str = "",
    calculated: Container[str] = (),
) -> Calculation:
    """Compile the expression of a tag of `device`. `prev` has the type `result`.

    `tag` is the calculated tag, which patterns never match.
    `value` is the tag, if any, to which the name `value` refers. A pattern in `good` skips the
    `calculated` tags of a device if it matches other tags of that device. Raises `ExpressionError`.
    """
    if len(source) > SOURCE_CHARACTERS_MAX:
        expected = f"at most {SOURCE_CHARACTERS_MAX}"
        raise ExpressionError(f"{len(source)} characters, ending", expected, position=len(source))
    rewriter = _TagRewriter(source, device, kinds, value, tag, calculated)
    text = TOKEN.sub(rewriter.replace_token, source)
    name_kinds: dict[str, Kind | ValueForm] = {"prev": result, "dt": Kind.FLOAT, "now": Kind.FLOAT}
    name_kinds |= {f"_{index}_": kinds[tag_input.tag] for index, tag_input in enumerate(rewriter.inputs)}
    try:
        expression = _compile_cached(text, tuple(name_kinds.items()), NODES_MAX + len(rewriter.inputs))
    except ExpressionError as error:
        raise rewriter.restore_names(error) from None
    used = tuple(name for name in expression.names if name in SPECIAL_NAMES)
    return Calculation(msgspec.structs.replace(expression, source=source), used, tuple(rewriter.inputs))


def replace_references(source: str, replace: Callable[[str], str]) -> str:
    """Return an expression in which `replace` has rewritten each pattern and each name that may be a tag."""

    def rewrite(match: re.Match[str]) -> str:
        group = next((group for group in ("of", "pattern", "tag", "name") if match[group]), None)
        is_call = source[match.end() :].lstrip().startswith("(")
        if group is None or (group == "name" and (is_call or match[0] in RESERVED_WORDS)):
            return match[0]
        start, end = match.span(group)
        return source[match.start() : start] + replace(match[group]) + source[end : match.end()]

    return TOKEN.sub(rewrite, source)


@functools.lru_cache(maxsize=1024)
def _compile_cached(
    text: str, name_kinds: tuple[tuple[str, Kind | ValueForm], ...], nodes_max: int
) -> Expression:
    """Compile with a cache. Tags of one template, or points of one bridge, differ only in their inputs."""
    return compile_text(text, dict(name_kinds), nodes_max=nodes_max, detects=True)


class _TagRewriter:
    """Replaces each tag name with a placeholder and records the positions, for error messages."""

    def __init__(
        self,
        source: str,
        device: str,
        kinds: TagKinds,
        value: str,
        tag: str,
        calculated: Container[str],
    ) -> None:
        self._source = source
        self._device = device
        self._tag = tag
        self._calculated = calculated
        self._kinds = kinds
        self._value = value
        # (end position in the rewritten text, offset from the source)
        self._shifts: list[tuple[int, int]] = []
        self._offset = 0
        self._indices: dict[Input, int] = {}
        self.inputs: list[Input] = []

    def replace_token(self, match: re.Match[str]) -> str:
        if match["before"] is not None:
            return self._substitute(
                match, Input(self._resolve(match["of"], match.start("of")), is_before=True)
            )
        if match["pattern"] is not None:
            matched = self._expand_pattern(match["pattern"], match.start("pattern"), match["over"])
            return self._record_shift(match, match["over"] + matched)
        if match["tag"] is not None:
            return self._substitute(match, Input(self._resolve(match["tag"], match.start())))
        name = match["name"]
        if name is None or name in RESERVED_WORDS:
            return match[0]
        is_call = self._source[match.end() :].lstrip().startswith("(")
        if is_call and name in QUALITY_FUNCTIONS:
            return match[0]
        if name in FUNCTIONS and (is_call or self._full_name(name) not in self._kinds):
            return match[0]
        return self._substitute(match, Input(self._resolve(name, match.start())))

    def restore_names(self, error: ExpressionError) -> ExpressionError:
        """Return the error with the tag names and the position of the original source."""
        position = error.position
        for end, off in reversed(self._shifts):
            if error.position > end:
                position = error.position + off
                break
        description = error.found.removesuffix(f" at character {error.position}")
        return ExpressionError(
            self._restore_names(description),
            self._restore_names(error.expected),
            position=min(position, len(self._source) + 1),
            unknown_name=self._restore_names(error.unknown_name),
        )

    def _restore_names(self, text: str) -> str:
        return _PLACEHOLDER.sub(lambda found: self._input_name(int(found[1])), text)

    def _input_name(self, index: int) -> str:
        if index >= len(self.inputs):
            return f"_{index}_"
        tag_input = self.inputs[index]
        return f"prev({tag_input.tag})" if tag_input.is_before else tag_input.tag

    def _expand_pattern(self, pattern: str, start: int, function: str) -> str:
        names = [name for name in self._kinds.matching(pattern) if name != self._tag]
        if function.startswith("good"):  # yesterday's total stays good although its device is lost
            read = {name.partition("/")[0] for name in names if name not in self._calculated}
            names = [
                name for name in names if name not in self._calculated or name.partition("/")[0] not in read
            ]
        if not 1 <= len(names) <= ARGUMENTS_MAX:
            expected = f"a pattern that matches 1 to {ARGUMENTS_MAX} tags"
            raise ExpressionError(f"{pattern!r}, which matches {len(names)}", expected, position=start + 1)
        if len(names) == 1 and function.startswith(("min", "max", "median", "vote", "unusual")):
            names *= 2  # these functions need at least two arguments
        return ", ".join([self._placeholder_for(Input(name)) for name in names])

    def _placeholder_for(self, tag_input: Input) -> str:
        index = self._indices.setdefault(tag_input, len(self.inputs))
        if index == len(self.inputs):
            self.inputs.append(tag_input)
        return f"_{index}_"

    def _substitute(self, match: re.Match[str], tag_input: Input) -> str:
        return self._record_shift(match, self._placeholder_for(tag_input))

    def _record_shift(self, match: re.Match[str], text: str) -> str:
        end = match.end() - self._offset
        self._offset += len(match[0]) - len(text)
        self._shifts.append((end - (len(match[0]) - len(text)), self._offset))
        return text

    def _full_name(self, name: str) -> str:
        if name == "value" and self._value:
            return self._value
        return name if "/" in name else f"{self._device}/{name}"

    def _resolve(self, name: str, start: int) -> str:
        full = self._full_name(name)
        if full in self._kinds:
            return full
        if name == "value":
            expected = "tag names; 'value' is the device's value and exists only for a tag with an address"
        elif name in NUMERIC_FUNCTIONS + BOOLEAN_FUNCTIONS:
            expected = f"every: 15m or over: 1h next to expr, because {name} is a function over time"
        elif all(map(self._is_operand, parts := re.split(r"([/\-])", name))):
            expected = f"spaces around the operators: {' '.join(parts)!r}"
        else:
            expected = f"device/tag, or a tag of {self._device}{self._kinds.hint(full)}"
        raise ExpressionError(f"the name {name[:80]!r}", expected, position=start + 1, unknown_name=name)

    def _is_operand(self, part: str) -> bool:
        """Return whether a part of an unknown name would be a valid operand or operator by itself."""
        return (
            part in {"/", "-"}
            or part.isdecimal()
            or part in RESERVED_WORDS
            or self._full_name(part) in self._kinds
        )
