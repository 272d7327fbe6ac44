"""Decodes a payload, splits it into records, and assigns these to devices."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from typing import Any, Final, Generic, NamedTuple, TypeVar, cast

from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.tags.device_tags import per_template
from gateway.kit.messages.models import MessageKeys, MessageTag
from gateway.kit.messages.paths import ABSENT, Steps, comparable, follow, parse_path
from gateway.kit.messages.payloads import PayloadError, decoder_for, encode_payload
from gateway.kit.messages.text_fields import TEXT

# Limit (Messages): Records in one message.
# Beyond: The message is counted as unreadable; a webhook responds with status 413.
RECORDS_MAX: Final = 100_000

# The causes under which drivers count records that set no tag
UNMATCHED: Final = "messages that no `where` matches"
WITHOUT_FIELDS: Final = "messages without a tag's field"

T = TypeVar("T")


class TooLargeError(PayloadError):
    """A message exceeds a limit."""


def _field(steps: Steps, record: Any, content: Any) -> str | None:
    value = follow(record, steps)
    return comparable(follow(content, steps) if value is ABSENT else value)


class TagPaths:
    """The paths of a group of tags, by default all. Create it with `per_template`."""

    def __init__(self, specs: Mapping[str, TagSpec], names: tuple[str, ...] | None) -> None:
        models = [specs[name].model for name in (specs if names is None else names)]
        tags = [model for model in models if isinstance(model, MessageTag)]
        self.all: Final = [tag.steps for tag in tags]
        self.required: Final = tuple(tag.steps for tag in tags if tag.required)
        self.is_plain: Final = bool(tags) and all(not tag.at and tag.type != "structure" for tag in tags)
        self.expects_list: Final = any(not steps or not isinstance(steps[0], str) for steps in self.all)


class Splitter(NamedTuple):
    """The place of a device's records in a message."""

    steps: Steps
    splits_list: bool

    def split(self, content: Any) -> Sequence[Any]:
        """Return the message's own list of records, or else a tuple. Raises `TooLargeError`."""
        found = follow(content, self.steps)
        if not self.splits_list or not isinstance(found, list):
            return () if found is ABSENT else (found,)
        if len(found) > RECORDS_MAX:
            raise TooLargeError(f"found {len(found)} records, expected at most {RECORDS_MAX}")
        return found


class Selector:
    """Selects the records of one device. Selectors with equal `syntax` decode a payload alike."""

    __slots__ = ("conditions", "decoder", "format", "paths", "splitter", "syntax")

    def __init__(
        self,
        device: DeviceSpec,
        tags: tuple[str, ...] | None = None,
        payload_format: str | None = None,
        *,
        is_whole: bool = False,
    ) -> None:
        """`tags` are those that the messages carry, and `payload_format` replaces the device's for them.

        With `is_whole`, a message that is a list is one record.
        """
        keys = cast("MessageKeys", device.model)
        self.paths: Final = per_template(device.tags, TagPaths, tags)
        where, records = ({}, None) if payload_format == "plain" else (keys.where, keys.records)
        is_plain = self.paths.is_plain and not where and records is None
        self.format: Final = payload_format or keys.payload_format or ("plain" if is_plain else "json")
        self.decoder: Final = keys.decoder if self.format == keys.decoder else None
        self.syntax: Final = keys.text_fields if self.format == TEXT else self.format
        is_split = records is not None or (bool(where) and keys.where_splits_lists)
        self.splitter: Final = Splitter(
            parse_path(records or ""), is_split or not (is_whole or self.paths.expects_list)
        )
        self.conditions: Final = [
            (parse_path(path), frozenset(map(comparable, where[path]))) for path in where
        ]

    @property
    def decode(self) -> Callable[[bytes], Any]:
        """The function that returns the content of a payload, or raises `PayloadError`."""
        syntax = self.syntax
        return decoder_for(syntax) if isinstance(syntax, str) else syntax.decode

    def encode(self, content: Any) -> bytes:
        """Return the payload that has this content. Raises ValueError."""
        syntax = self.syntax
        if self.decoder is not None:
            raise ValueError("found `decoder`, for which no payload can be generated, expected `format`")
        return encode_payload(content, syntax) if isinstance(syntax, str) else syntax.encode(content)

    def matches(self, record: Any, content: Any) -> bool:
        """Return whether a record of the decoded message `content` satisfies `where`."""
        return all(_field(steps, record, content) in values for steps, values in self.conditions)

    def records_in(self, content: Any) -> list[Any]:
        """Return the device's records in a decoded message. Raises `TooLargeError`."""
        return [record for record in self.splitter.split(content) if self.matches(record, content)]

    def select(self, payload: bytes) -> list[Any]:
        """Return the device's records in a payload. Raises `PayloadError`."""
        return self.records_in(self.decode(payload))

    def count_fields(self, payload: bytes) -> int:
        """Return how many tags a payload has fields for; 0 without a required one. Raises `PayloadError`."""
        records = self.select(payload)
        found = {
            path for path in self.paths.all if any(follow(record, path) is not ABSENT for record in records)
        }
        return len(found) if found.issuperset(self.paths.required) else 0


class Router(Generic[T]):
    """Assigns the records of one source to targets, with a lookup by the first field of `where`.

    All its selectors have the same syntax, so that a message is decoded once.
    """

    __slots__ = ("_index", "_is_selective", "decode", "unconditional")

    def __init__(self, decode: Callable[[bytes], Any]) -> None:
        self.decode: Final = decode
        self.unconditional: Final[list[T]] = []  # the targets without `where`
        self._index: Final[
            dict[Splitter, dict[Steps | None, dict[str | None, list[tuple[Selector, T]]]]]
        ] = {}
        self._is_selective = False

    def add(self, selector: Selector, target: T) -> None:
        """Add the target of a selector's records."""
        steps, values = selector.conditions[0] if selector.conditions else (None, frozenset({None}))
        by_value = self._index.setdefault(selector.splitter, {}).setdefault(steps, {})
        for value in values:
            by_value.setdefault(value, []).append((selector, target))
        if not selector.conditions:
            self.unconditional.append(target)
        self._is_selective |= bool(selector.conditions or selector.splitter.steps)

    def route(
        self, payload: bytes, on_no_records: Callable[[T], None] | None = None
    ) -> Iterable[tuple[Any, Sequence[T], bool]]:
        """Return each record with its targets, and whether it is an item of a list.

        Raises `PayloadError` before the first one. `on_no_records` is called for each target whose `records`
        path the message lacks.
        """
        if (content := self.decode(payload)) is ABSENT:
            return ()
        if not self._is_selective and content.__class__ is not list:
            return ((content, self.unconditional, False),)
        lists = {}
        for splitter, by_path in self._index.items():
            if (records := splitter.split(content)) != ():
                lists[splitter] = records
            elif on_no_records is not None:
                for entries in chain.from_iterable(by_value.values() for by_value in by_path.values()):
                    for _, target in entries:
                        on_no_records(target)
        if not lists:
            return ((content, (), False),)
        return (
            (record, self._targets_of(splitter, record, content), isinstance(records, list))
            for splitter, records in lists.items()
            for record in records
        )

    def _targets_of(self, splitter: Splitter, record: Any, content: Any) -> list[T]:
        return [
            target
            for steps, by_value in self._index[splitter].items()
            for selector, target in by_value.get(
                None if steps is None else _field(steps, record, content), ()
            )
            if len(selector.conditions) < 2 or selector.matches(record, content)
        ]
