"""What counts where several sides changed the same without knowing of each other: the same on every side.

Objects, and with `set` also lists, are kept in parts, each a path of its own: an object has its fields below
it, a list its elements. What holds them has a path, too, with an empty object or list: without it they do not
count, so that nothing is left of an object that one side removed and the other one changed. Of a sum each
site keeps what it added.
"""

from __future__ import annotations

import hashlib
import json
import math
from collections.abc import Collection, Iterator, Mapping
from decimal import Decimal
from typing import Any, Final, Literal, TypeAlias

import msgspec

from gateway.core.replica import PATH_CHARACTERS_MAX, Change, Changes, Replica

BothChanged: TypeAlias = Literal["newest", "gateway", "cloud", "fields", "sum", "set", "ask"]
IN_PARTS: Final = frozenset({"fields", "set", "sum"})
CLOUD: Final = "cloud"
CLOUD_OF: Final = "cloud-of-"  # begins the site of who wants something and numbers nothing
ELEMENT: Final = "~2"  # begins the name of an element of a list: no field has it, see `_escaped`
ELEMENT_CHARACTERS_MAX: Final = 64  # of its JSON; a longer one is named by its digest


class Settled(msgspec.Struct, frozen=True):
    """What a path comes to."""

    value: Any  # None: there is none, or nobody has decided yet
    at_ms: int  # its last change
    site: str
    choices: tuple[Change, ...] = ()  # with `ask`: among which somebody must decide


def is_gateway(site: str) -> bool:
    """Gateways have a / in their names, all others have none."""
    return "/" in site


def read(replica: Replica, path: str, rule: BothChanged, *, unites: bool = False) -> Settled | None:
    """The value of a path, or None where it is not there.

    `unites`: a new object or list does not hide older parts that its writer had not seen, and a sum that
    overflows is its last share. All sides of a replica must use the same setting.
    """
    if rule not in IN_PARTS:
        return _settled(replica.changes(path), rule)
    leaves = {part.removeprefix(path): replica.changes(part) for part in _parts(replica, path)}
    if unites and rule == "sum":
        leaves = {rest: _finite(changes) for rest, changes in leaves.items()}
    return _joined(leaves, rule, unites=unites)


def overflows(changes: Changes) -> bool:
    """Whether the changes are shares of a sum that is too large for a float."""
    shares = [change.value for change in changes if not change.is_removed]
    if len(shares) <= 1 or not all(map(is_number, shares)):
        return False
    return not (all(map(math.isfinite, shares)) and math.isfinite(_sum(shares)))


def _finite(changes: Changes) -> Changes:
    return (
        tuple([change for change in changes if not change.is_removed][-1:]) if overflows(changes) else changes
    )


def read_all(replica: Replica, part: str, rule: BothChanged) -> Iterator[tuple[str, Settled]]:
    """By name, everything that is there in a part such as `documents`."""
    names: dict[str, dict[str, Changes]] = {}
    for path in replica:
        if path.startswith(f"{part}/"):
            name, slash, rest = path[len(part) + 1 :].partition("/")
            names.setdefault(name, {})[slash + rest] = replica.changes(path)
    for name, leaves in names.items():
        found = _joined(leaves, rule) if rule in IN_PARTS else _settled(leaves.get("", ()), rule)
        if found is not None:
            yield name, found


def write(
    replica: Replica,
    path: str,
    value: Any,
    rule: BothChanged,
    now_ms: int,
    *,
    site: str = "",
    decides: bool = True,
    unites: bool = False,
) -> None:
    """Give a path a value; None removes it. Parts that stay the same are not changed.

    `decides`: it replaces what others said. Without, that stays beside it, for the rule to judge.
    `unites`: as for `read`.
    """
    if rule not in IN_PARTS:
        new, removed = ({}, [path]) if value is None else ({path: value}, [])
        replica.write(new, now_ms, removed=removed, adds=() if decides else (path,), site=site)
        return
    shown = read(replica, path, rule, unites=unites)  # without parts that something newer has replaced
    new = _paths(path, value, rule)
    counting = {} if shown is None else _paths(path, shown.value, rule)
    before = {
        one: counting.get(one) if unites and rule == "sum" else found.value
        for one in _parts(replica, path)
        if (found := _settled(replica.changes(one), rule)) is not None
    }
    same = [one for one in before.keys() & counting.keys() & new.keys() if is_same(before[one], new[one])]
    changed = {one: leaf for one, leaf in new.items() if one not in same}
    anew = [f"{one}/" for one, leaf in changed.items() if leaf in ({}, [])]  # with all that is in them
    if anew:
        changed |= {one: leaf for one, leaf in new.items() if one.startswith(tuple(anew))}
    sums = []
    for one, leaf in changed.items() if rule == "sum" else ():
        others = [other for other in replica.changes(one) if other.site != (site or replica.site)]
        added = [other.value for other in others if not other.is_removed]
        if all(map(is_number, (leaf, *added))) and not overflows(replica.changes(one)):
            share = _sum([leaf, *[-other for other in added]])
            if _is_storable(share):  # otherwise the value replaces all shares
                changed[one] = share
                sums.append(one)
    gone = [one for one in before if one not in new]
    if changed or gone:
        holders = [path[:place] for path in changed for place, sign in enumerate(path) if sign == "/"]
        replica.write(changed, now_ms, removed=gone, adds=sums, above=holders, site=site)


def write_whole(replica: Replica, path: str, rule: BothChanged, now_ms: int) -> None:
    """Keep a value in one piece, which every rule can read, before another one than `rule` applies."""
    found = read(replica, path, rule)
    if found is not None:
        removed = [one for one in _parts(replica, path) if one != path]
        replica.write({path: found.value}, now_ms, removed=removed)


def is_alike(one: Any, other: Any, rule: BothChanged) -> bool:
    """Whether two values are the same by a rule: the order of a list does not matter to `set`."""
    return one == other or (rule == "set" and _split(one, rule) == _split(other, rule))


def names_of(choices: Collection[Change]) -> dict[str, Change]:
    """By a name that people can type, the versions among which they choose: `gw-1`, `cloud`."""
    short = [CLOUD if one.site.startswith(CLOUD_OF) else one.site.partition("/")[0] for one in choices]
    return {
        name if short.count(name) == 1 else one.site: one for name, one in zip(short, choices, strict=True)
    }


def _settled(changes: Changes, rule: BothChanged) -> Settled | None:
    there = [one for one in changes if not one.is_removed]
    if not there:
        return None
    last = changes[-1]
    if rule == "sum":
        others = [one for one in there if not is_number(one.value)]
        if not others:
            return Settled(_sum([one.value for one in there]), last.number, last.site)
        last = others[-1]  # it replaced a number, of which others know only their share
    if rule == "ask" and any((one.value, one.is_removed) != (last.value, last.is_removed) for one in changes):
        return Settled(None, last.number, last.site, changes)
    if rule in {"gateway", "cloud"}:
        preferred = [one for one in changes if is_gateway(one.site) is (rule == "gateway")]
        last = preferred[-1] if preferred else last
    return None if last.is_removed else Settled(last.value, last.number, last.site)


def is_number(value: Any) -> bool:
    """Whether a JSON value is a number."""
    return isinstance(value, int | float) and not isinstance(value, bool)


def _is_storable(share: float) -> bool:
    return -(2**63) <= share < 2**64 if isinstance(share, int) else math.isfinite(share)


def is_same(one: Any, other: Any) -> bool:
    """Whether two JSON values are equal: `true` is not `1`."""
    return bool(one == other) and isinstance(one, bool) is isinstance(other, bool)


def _sum(values: Collection[int | float]) -> int | float:
    """As people add: 0.1 and 0.2 are 0.3."""
    if all(isinstance(one, int) for one in values):
        return sum(values)
    return float(sum([Decimal(repr(one)) for one in values]))


def _parts(replica: Replica, path: str) -> Iterator[str]:
    return iter([one for one in replica if one == path or one.startswith(f"{path}/")])


def _paths(path: str, value: Any, rule: BothChanged) -> dict[str, Any]:
    leaves = {} if value is None else _split(value, rule, PATH_CHARACTERS_MAX - len(path))
    return {path + rest: leaf for rest, leaf in leaves.items()}


def _split(value: Any, rule: BothChanged, room: int = PATH_CHARACTERS_MAX) -> dict[str, Any]:
    """By the rest of the path. What has names that are no part of a path, or too long ones, stays whole."""
    if isinstance(value, list) and rule == "set":
        return {"": [], **{f"/{_element(one)}": one for one in value}}
    if not isinstance(value, dict):
        return {"": value}
    found: dict[str, Any] = {"": {}}
    for field, own in value.items():
        name = f"/{_escaped(field)}"
        inner = _split(own, rule, room - len(name))
        if not name.isprintable() or max(map(len, inner)) + len(name) > room:
            return {"": value}
        found |= {name + rest: leaf for rest, leaf in inner.items()}
    return found


def _joined(
    leaves: Mapping[str, Changes], rule: BothChanged, since: int = 0, *, unites: bool = False
) -> Settled | None:
    """What is older than `since` was replaced by a whole object or list."""
    own = _settled(leaves.get("", ()), rule)
    if own is None or own.at_ms < since:
        return None
    is_list = rule == "set" and own.value == []
    if len(leaves) == 1 or not (is_list or isinstance(own.value, dict)):
        return own
    groups: dict[str, dict[str, Changes]] = {}
    for rest, changes in leaves.items():
        if rest:
            name, slash, inner = rest[1:].partition("/")
            groups.setdefault(name, {})[slash + inner] = changes
    since = 0 if unites and not own.value else own.at_ms
    found = {
        name: one
        for name, inside in groups.items()
        if name.startswith(ELEMENT) is is_list
        and (one := _joined(inside, rule, since, unites=unites)) is not None
    }
    last = max([own, *found.values()], key=lambda one: (one.at_ms, one.site))
    if is_list:
        return Settled(sorted([one.value for one in found.values()], key=_place), last.at_ms, last.site)
    fields = {**own.value, **{_plain(name): one.value for name, one in found.items()}}
    return Settled(dict(sorted(fields.items())), last.at_ms, last.site)


def _element(value: Any) -> str:
    text = json.dumps(value, sort_keys=True)
    if len(text) > ELEMENT_CHARACTERS_MAX:
        text = hashlib.sha256(text.encode()).hexdigest()
    return ELEMENT + _escaped(text)


def _place(value: Any) -> tuple[bool, float, str]:
    """Numbers first, then texts."""
    is_numeric = is_number(value)
    return not is_numeric, value if is_numeric else 0, json.dumps(value, sort_keys=True)


def _escaped(name: str) -> str:
    """As in a JSON Pointer, RFC 6901."""
    return name.replace("~", "~0").replace("/", "~1")


def _plain(name: str) -> str:
    return name.replace("~1", "/").replace("~0", "~")
