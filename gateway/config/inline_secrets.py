"""Finds the secrets that are written in a YAML file of the configuration, by the marks of the models."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import msgspec

from gateway.config.hidden_secrets import (
    Span,
    assigned_secrets,
    merge_spans,
    replace_spans,
    url_secrets,
    values_of_keys,
    web_paths,
)
from gateway.config.kinds import Kinds
from gateway.config.reader import DEPTH_MAX
from gateway.config.secret_fields import SECRET_NAME, Shape, marked_keys, root_shape
from gateway.config.secret_marks import LEFT_OUT, Secret, SecretEntries, SecretInUrl
from gateway.config.yaml_spans import Branch, Leaf, comments_of, parse

_DRIVER: Final = re.compile(r"""driver["']?\s*:\s*["']?([\w.-]+)""")
_ENTRY_NAME: Final = re.compile(rf"{SECRET_NAME.pattern}|(.*[_-])?(key|auth|sig|signature|pass|pwd)")
_ENTRY_IN_TEXT: Final = re.compile(r"""(?<![\w-])([\w-]{1,100})["']?[:=] ?["']?([^\s&,"'{}]+)""")
_TEMPLATE: Final = re.compile(r".*\{\w+\}.*", re.DOTALL)  # such as `dedup_key: "{gateway}-{id}"`
_NO_TEXT: Final = frozenset({"", "~", "null", "Null", "NULL"})
_PROSE: Final = re.compile(r"""(?!.*(?:://|: ))[^\s"'{\[]+(?: \S+){2,}""")
_NAMES: Final = ("password", "passwd", "passphrase", "secret", "token", "api[_-]?key", "authorization")
_LEFT_OUT: Final = re.compile(rf"{LEFT_OUT}|\w+://{LEFT_OUT}\.invalid/")
_BARE_LOGIN: Final = re.compile(r"[^\s:/]+:(?!//)(\S+)@")  # user:password@host
_UNKNOWN: Final = Shape()
_BY_NAME: Final = Shape(mark=Secret())


class InlineSecret(msgspec.Struct, frozen=True):
    """One secret in the text of a file."""

    start: int
    end: int
    key: str = ""  # such as notify.to.chat.webhook; empty if a pattern found it
    value: str | None = None  # set if the secret is a whole scalar: without quotes and escapes
    is_disguised: bool = False  # the scalar is a secret only because escapes or line folding hide a part


def find_secrets(text: str, kinds: Kinds) -> list[InlineSecret]:
    """Return the secrets of one file, in order and without overlap. Never raises for bad text.

    These are the marked fields, logins and tokens in any URL, and unknown keys with a name such as
    `password`. Comments, and files that do not parse, are searched with patterns.
    """
    parsed = parse(text)
    root = root_shape(kinds, _DRIVER.findall(text))
    search = _Search(text)
    for document in parsed.documents:
        search.visit(document, root, ())
    spans: list[Span] = []
    if not parsed.is_whole:
        spans += [*_by_patterns(text, root), *web_paths(text)]
        spans += _by_patterns(text.replace("#", " "), root)
    elif "#" in text:
        comments = comments_of(text, parsed.leaves)
        spans += [span for span in _by_patterns(comments, root) if not _PROSE.fullmatch(text, *span)]
    return _merge([*search.found, *(InlineSecret(*span) for span in spans)])


def find_suspects(text: str, kinds: Kinds) -> list[InlineSecret]:
    """Return `find_secrets`, and whatever else follows a word such as `password`.

    For text that people read, where hiding too much costs little.
    """
    return _merge([*find_secrets(text, kinds), *(InlineSecret(*span) for span in assigned_secrets(text))])


def replace_secrets(text: str, secrets: Iterable[InlineSecret], instead: Callable[[str], str]) -> str:
    """Replace each of the secrets found in `text` with `instead(its text)`."""
    return replace_spans(text, [(secret.start, secret.end) for secret in secrets], instead)


def _by_patterns(text: str, root: Shape) -> list[Span]:
    keys = {
        re.escape(path[-2] if path[-1] == "url" else path[-1])  # most `url` keys are no secrets
        for path, mark in marked_keys(root)
        if isinstance(mark, Secret)
    }
    names = [*_NAMES, "[a-z]_key", *(rf"\b{key}" for key in sorted(keys))]
    return [*assigned_secrets(text), *url_secrets(text), *values_of_keys(text, names)]


def _merge(secrets: list[InlineSecret]) -> list[InlineSecret]:
    """Join secrets that overlap. The result keeps the key of the first that has one."""
    exact = {(secret.start, secret.end): secret for secret in reversed(secrets)}
    keys = {secret.start: secret.key for secret in reversed(secrets) if secret.key}
    return [
        exact.get(span) or InlineSecret(*span, keys.get(span[0], ""))
        for span in merge_spans((secret.start, secret.end) for secret in secrets)
    ]


class _Search:
    """Walks a tree and its shape together."""

    def __init__(self, text: str) -> None:
        self._text: Final = text
        self._seen: Final[set[tuple[int, object, object]]] = set()  # aliases can form loops
        self.found: Final[list[InlineSecret]] = []

    def visit(self, node: Leaf | Branch, shape: Shape, path: tuple[str, ...]) -> None:
        """Add the secrets in and below `node` to `found`."""
        if isinstance(node, Leaf):
            self._leaf(node, shape, path)
            return
        visit = (id(node), shape.mark, (shape.models, tuple(shape.keys), shape.entries is None))
        if visit in self._seen or len(path) > 2 * DEPTH_MAX:
            return
        self._seen.add(visit)
        is_inherited = isinstance(shape.mark, Secret | SecretInUrl | SecretEntries)
        if not node.is_mapping:
            for index, item in enumerate(node.items):
                is_merged = shape.entries is None or is_inherited  # as in `<<: [*a, *b]`
                self.visit(item, shape if is_merged else shape.entries or shape, (*path, str(index)))
            return
        for key, item in zip(node.items[::2], node.items[1::2], strict=False):
            name = key.value if isinstance(key, Leaf) else ""
            self.visit(key, _UNKNOWN, path)
            if name == "<<":
                self.visit(item, shape, path)
                continue
            child = shape if is_inherited else shape.child(name)
            if child is None:
                child = _BY_NAME if isinstance(item, Leaf) and SECRET_NAME.fullmatch(name) else _UNKNOWN
            self.visit(item, child, (*path, name))

    def _leaf(self, leaf: Leaf, shape: Shape, path: tuple[str, ...]) -> None:
        mark = shape.mark
        if mark is None and "://" not in leaf.value and leaf.value != LEFT_OUT:
            return
        name, key, raw = path[-1] if path else "", ".".join(path), self._text[leaf.start : leaf.end]
        if isinstance(mark, Secret):
            is_whole = not mark.is_public(name, leaf.value)
        else:
            is_named = isinstance(mark, SecretEntries) and _ENTRY_NAME.fullmatch(name) is not None
            is_whole = is_named and not _TEMPLATE.fullmatch(leaf.value)
        spans = list(_parts(raw, shape))
        is_disguised = not is_whole and len(spans) < len(list(_parts(leaf.value, shape)))
        if not (is_whole or is_disguised or _LEFT_OUT.fullmatch(leaf.value)):
            self.found.extend(InlineSecret(leaf.start + start, leaf.start + end, key) for start, end in spans)
        elif leaf.value and not (leaf.is_plain and leaf.value in _NO_TEXT):
            self.found.append(InlineSecret(leaf.start, leaf.end, key, leaf.value, is_disguised))


def _parts(text: str, shape: Shape) -> Iterator[Span]:
    """Yield the secrets within a scalar that is no secret as a whole."""
    yield from url_secrets(text, every_parameter=isinstance(shape.mark, SecretInUrl))
    if isinstance(shape.mark, SecretInUrl) and (login := _BARE_LOGIN.match(text)):
        yield login.span(1)
    if isinstance(shape.mark, SecretEntries):
        yield from (
            found.span(2) for found in _ENTRY_IN_TEXT.finditer(text) if _ENTRY_NAME.fullmatch(found[1])
        )
