"""Lists the fields of a message with the tags that would read them, for `probe` and browsing."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple

from gateway.core import quality as q
from gateway.core.contracts.browse import Candidate, Node
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.kit.messages import values as v
from gateway.kit.messages.paths import ByKey, Steps, comparable, format_path, parse_path

# Limit (Messages): Fields of one message that `probe` and "Find tags" list.
# Beyond: The others are not listed, but tags can read them.
LEAVES_MAX: Final = 10_000
_NUMBER_TEXT: Final = re.compile(r"-?(0|[1-9][0-9]{0,14})(\.[0-9]+)?")  # not 007, which is an identifier
# Members that identify an item of a list, in order of preference. Case and underscores are ignored.
_ID_KEYS: Final = (
    "id",
    "measurementid",
    "sensorid",
    "tagid",
    "nodeid",
    "tag",
    "tagname",
    "name",
    "key",
    "channel",
)
# Members that identify an item only if they are text: SenML's name (RFC 8428), and the kinds of a value.
_SENML_NAME: Final = "n"
_KIND_KEYS: Final = ("variable", "metric", "valuetype", "type", "label")


class Leaf(NamedTuple):
    """A field, and the keys of a tag that reads exactly `value` and `quality` from it."""

    path: str  # empty for the whole payload
    value: Value
    keys: dict[str, Any]
    quality: Quality = q.GOOD
    problem: str = ""

    @property
    def name(self) -> str:
        """A suggested tag name."""
        words = [step.text if isinstance(step, ByKey) else str(step) for step in parse_path(self.path)]
        return re.sub(r"[\W_]+", "_", " ".join(words)).strip("_") or "value"


def leaves(decoded: Any) -> list[Leaf]:
    """Return the first `LEAVES_MAX` fields that are neither objects nor lists, in the message's order."""
    return list(islice(_walk(decoded, ()), LEAVES_MAX))


def _walk(node: Any, steps: Steps) -> Iterator[Leaf]:
    if isinstance(node, dict):
        for key, member in node.items():
            if isinstance(key, str):
                yield from _walk(member, (*steps, key))
    elif isinstance(node, list):
        for step, item in _items(node).items():
            yield from _walk(item, (*steps, step))
    else:
        path, kind = format_path(steps), _suggest_type(node)
        keys = {"at": path, "type": kind} if path else {"type": kind}
        result = v.CONVERTERS[kind](node)
        if isinstance(result, v.Flagged):
            yield Leaf(path, None, keys, result.quality, result.problem)
        else:
            yield Leaf(path, result, keys)


def _items(items: list[Any]) -> dict[ByKey | int, Any]:
    """Return the last item with each id, without that member, and the other items by position."""
    objects = {index: item for index, item in enumerate(items) if isinstance(item, dict) and len(item) > 1}
    key, found = _identifying_key(list(objects.values())), dict[ByKey | int, Any]()
    for index, item in enumerate(items):
        if key is not None and index in objects and (text := comparable(item.get(key))) is not None:
            found[ByKey(key, text)] = {name: item[name] for name in item if name != key}
        else:
            found[index] = item
    return found


def _identifying_key(items: list[dict[Any, Any]]) -> str | None:
    """Return the member that tells most items apart, unless it merges items that another tells apart."""
    keys = {key.replace("_", "").lower(): key for item in items for key in item if isinstance(key, str)}
    ids = {
        word: [comparable(item.get(keys[word])) for item in items]
        for word in (*_ID_KEYS, _SENML_NAME, *_KIND_KEYS)
        if word in keys
        and (word in _ID_KEYS or all(isinstance(item.get(keys[word], ""), str) for item in items))
    }
    for word in sorted(ids, key=lambda word: -len(set(ids[word]) - {None})):
        rows = [row for row in zip(ids[word], *ids.values(), strict=True) if row[0] is not None]
        # A repeated id is another reading, but a repeated kind may be another sensor.
        if rows and len({row[0] for row in rows}) == len(rows if word in _KIND_KEYS else set(rows)):
            return keys[word]
    return None


def _suggest_type(field: Any) -> str:
    """Suggest float for most integers too, because JSON encoders write 21.0 as 21."""
    if isinstance(field, bool):
        return "bool"
    if isinstance(field, str):
        if field.strip().lower() in {"on", "off", "true", "false"}:
            return "bool"
        return "float" if _NUMBER_TEXT.fullmatch(field.strip()) else "string"
    if isinstance(field, int) and abs(field) > v.EXACT_FLOAT_MAX:
        return "int"
    return "float" if field is None or v.to_number(field) is not None else "string"


def leaf_nodes(
    decoded: Any,
    *,
    parent: str = "",
    keys: Mapping[str, Any] | None = None,
    configured: Mapping[str, str] | None = None,
    quality: Quality = q.GOOD,
    age_ns: int = 0,
) -> list[Node]:
    """Return a row for each field of a message.

    `parent` makes the ids unique, `keys` are added to each tag's keys, and `configured` maps the paths that
    tags already read, as `format_path` spells them, to the tags' names. `quality` is that of the message.
    """
    return [
        Node(
            id=f"{parent}#{leaf.path}",
            label=leaf.path or "(payload)",
            detail=leaf.keys["type"],
            candidates=(
                Candidate(
                    name=leaf.name,
                    keys={**(keys or {}), **leaf.keys},
                    value=leaf.value,
                    quality=leaf.quality or quality,
                    reason=leaf.problem,
                    age_ns=age_ns,
                    configured=(configured or {}).get(leaf.path, ""),
                ),
            ),
        )
        for leaf in leaves(decoded)
    ]
