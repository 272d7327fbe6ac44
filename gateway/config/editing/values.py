"""Converts values between YAML and the JSON of forms: integer keys, hidden secrets and versions."""

from __future__ import annotations

import hashlib
import math
import re
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import Any, Final

from gateway.config.editing.document import EditError, Path, as_integer
from gateway.config.editing.style import format_inline, format_scalar
from gateway.config.kinds import Kinds
from gateway.config.parsing.reader import DEPTH_MAX
from gateway.config.secrets.inline_secrets import find_parsed_secrets
from gateway.config.secrets.secret_fields import Shape, root_shape

_DRIVER: Final = re.compile(rb"""driver["']?\s*:\s*["']?([\w.-]+)""")
_HIDDEN: Final = re.compile(r"\(hidden-[0-9a-f]{12}\)")


def version_of(value: Any) -> str:
    """Return a digest by which an operation detects that a value has changed since it was read."""
    return hashlib.sha256(repr(value).encode(errors="replace")).hexdigest()[:12]


class FormValues:
    """Converts the values of one configuration."""

    def __init__(
        self, kinds: Kinds, texts: Callable[[], list[bytes]], placeholder: Callable[[str], str]
    ) -> None:
        """`texts()` returns the YAML that may name drivers. `placeholder(secret)` returns `(hidden-…)`."""
        self._kinds: Final = kinds
        self._texts: Final = texts
        self._placeholder: Final = placeholder

    @cached_property
    def _drivers(self) -> set[str]:
        return {name.decode() for text in self._texts() for name in _DRIVER.findall(text)}

    @cached_property
    def _root(self) -> Shape:
        return root_shape(self._kinds, self._drivers)

    def shape_at(self, path: Path) -> Shape | None:
        """Return what the models say about the value at a path, or None for an unknown key."""
        shape: Shape | None = self._root
        for part in path:
            shape = None if shape is None else shape.child(str(part))
        return shape

    def key(self, path: Path) -> str | int:
        """Return the last key of a path, as an integer if its mapping has integer keys."""
        key = path[-1]
        if as_integer(key) == key:
            return key
        parent = self.shape_at(path[:-1])
        return as_integer(key) if parent is not None and parent.has_integer_keys else key

    def from_json(self, path: Path, value: Any, current: Callable[[], Any]) -> Any:
        """Return a value with integer keys and the hidden secrets of `current()`. Raises `EditError`."""
        secrets: dict[tuple[Path, str], str] | None = None

        def convert(item: Any, here: Path) -> Any:
            nonlocal secrets
            if len(here) >= DEPTH_MAX:
                raise EditError(
                    f"found more than {DEPTH_MAX} nesting levels, expected less nesting", path=path
                )
            if isinstance(item, dict):
                return {self.key((*here, key)): convert(child, (*here, key)) for key, child in item.items()}
            if isinstance(item, list):
                return [convert(child, (*here, index)) for index, child in enumerate(item)]
            if not isinstance(item, str) or not _HIDDEN.search(item):
                return item
            if secrets is None:
                old = current()
                pairs = zip(_leaves(old, path), _leaves(self.hide(path, old), path), strict=True)
                secrets = {(_field(key), hidden): text for (key, text), (_, hidden) in pairs}
            if (_field(here), item) not in secrets:  # anywhere else, the secret could be read or sent away
                raise EditError(
                    "a value with a hidden secret cannot be changed in part: enter all of it", path=here
                )
            return secrets[_field(here), item]

        return convert(value, path)

    def hide(self, path: Path, value: Any) -> Any:
        """Return a value with placeholders for its inline secrets."""
        hidden = self._hidden_texts(path, value)

        def convert(item: Any, here: Path) -> Any:
            if isinstance(item, dict):
                return {key: convert(child, (*here, key)) for key, child in item.items()}
            if isinstance(item, list):
                return [convert(child, (*here, index)) for index, child in enumerate(item)]
            if isinstance(item, float) and not math.isfinite(item):
                return format_scalar(item)  # JSON has no such numbers
            return hidden.get(here, item)

        return convert(value, path)

    def has_secret(self, path: Path, value: Any) -> bool:
        """Return whether a value contains an inline secret."""
        return bool(self._hidden_texts(path, value))

    def _hidden_texts(self, path: Path, value: Any) -> dict[Path, str]:
        """Write the value as a file of its own, and return the masked form of each scalar with a secret."""
        parts = [f"# driver: {name}\n" for name in self._drivers]
        parts += ["[" if isinstance(part, int) else f"{{{format_scalar(part)}: " for part in path]
        size = sum(map(len, parts))
        spans: list[tuple[int, int, Path, Any]] = []
        for text, leaf in _tokens(value, path):
            if leaf is not None:
                spans.append((size, size + len(text), *leaf))
            parts.append(text)
            size += len(text)
        text = "".join([*parts, *("]" if isinstance(part, int) else "}" for part in reversed(path))])
        hidden: dict[Path, str] = {}
        remaining = iter(spans)
        span = next(remaining, None)
        for secret in find_parsed_secrets(text, self._kinds):
            while span is not None and span[1] <= secret.start:
                span = next(remaining, None)
            if span is not None and span[0] < secret.end:
                _, _, here, leaf_value = span
                part, shown = text[secret.start : secret.end], hidden.get(here, str(leaf_value))
                is_part = secret.value is None and part in shown
                hidden[here] = (
                    shown.replace(part, self._placeholder(part))
                    if is_part
                    else self._placeholder(str(leaf_value))
                )
        return hidden


def _tokens(value: Any, path: Path) -> Iterator[tuple[str, tuple[Path, Any] | None]]:
    """Yield the pieces of a value in flow style, and for each scalar its path and value."""
    if not isinstance(value, dict | list):
        yield format_inline(value), (path, value)
        return
    is_mapping = isinstance(value, dict)
    yield "{" if is_mapping else "[", None
    for key, child in value.items() if isinstance(value, dict) else enumerate(value):
        yield f"{format_scalar(key)}: " if is_mapping else "", None
        yield from _tokens(child, (*path, key))
        yield " ,\n", None
    yield "}" if is_mapping else "]", None


def _leaves(value: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    return (leaf for _, leaf in _tokens(value, path) if leaf is not None)


def _field(path: Path) -> Path:
    """Return a path without list indexes, so that the items of a list can be reordered."""
    return tuple(part for part in path if isinstance(part, str))
