"""Deterministic conflict resolution for concurrent changes to replicated values.

Objects (and lists, under the rule `set`) are split into one path per field or element. The container has its
own path, which holds an empty object or list. Children are ignored without it, so nothing remains of an
object that one site removed while another changed it. For a sum, each site stores its own contribution.
"""

from __future__ import annotations

import hashlib
import json
import math
from collections.abc import Collection, Iterator, Mapping
from decimal import Decimal
from typing import Any, Final, Literal, TypeAlias

import msgspec

from gateway.core.crdt.replica import PATH_CHARACTERS_MAX, Change, Changes, Replica

BothChanged: TypeAlias = Literal["newest", "gateway", "cloud", "fields", "sum", "set", "ask"]
SPLITTING_RULES: Final = frozenset({"fields", "set", "sum"})
CLOUD: Final = "cloud"
# prefix of the site name of a cloud client, which requests changes but does not number them
CLOUD_SITE_PREFIX: Final = "cloud-of-"
ELEMENT: Final = "~2"  # prefix of a list element's name; cannot occur in a field name, see `_escape`
ELEMENT_CHARACTERS_MAX: Final = 64  # length of an element's JSON; a longer element is named by its digest


class ResolvedValue(msgspec.Struct, frozen=True):
    """The value of a path after conflict resolution."""

    value: Any  # None if there is no value, or the conflict is still unresolved
    at_ms: int  # time of the last change
    site: str
    # with the rule `ask`: the conflicting versions that a user must choose from
    choices: tuple[Change, ...] = ()


def is_gateway(site: str) -> bool:
    """Return whether a site name belongs to a gateway. Only gateway names contain a slash."""
    return "/" in site


def read(replica: Replica, path: str, rule: BothChanged, *, unites: bool = False) -> ResolvedValue | None:
    """Return the resolved value of a path, or None if it does not exist.

    With `unites`, a new object or list does not hide older parts that its writer had not seen, and a sum that
    overflows resolves to its last share. All sides of a replica must use the same setting.
    """
    if rule not in SPLITTING_RULES:
        return _resolve(replica.changes(path), rule)
    leaves = {part.removeprefix(path): replica.changes(part) for part in _parts(replica, path)}
    if unites and rule == "sum":
        leaves = {rest: _finite(changes) for rest, changes in leaves.items()}
    return _reassemble(leaves, rule, unites=unites)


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


def read_all(replica: Replica, part: str, rule: BothChanged) -> Iterator[tuple[str, ResolvedValue]]:
    """Yield the name and resolved value of each entry in a section such as `documents`."""
    names: dict[str, dict[str, Changes]] = {}
    for path in replica:
        if path.startswith(f"{part}/"):
            name, slash, rest = path[len(part) + 1 :].partition("/")
            names.setdefault(name, {})[slash + rest] = replica.changes(path)
    for name, leaves in names.items():
        resolved = (
            _reassemble(leaves, rule) if rule in SPLITTING_RULES else _resolve(leaves.get("", ()), rule)
        )
        if resolved is not None:
            yield name, resolved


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
    """Set the value of a path; None removes it. Unchanged parts are not rewritten.

    With `decides`, the value replaces the versions of other sites. Otherwise they are kept and the rule
    resolves the conflict. For `unites`, see `read`.
    """
    if rule not in SPLITTING_RULES:
        new, removed = ({}, [path]) if value is None else ({path: value}, [])
        replica.write(new, now_ms, removed=removed, adds=() if decides else (path,), site=site)
        return
    current = read(replica, path, rule, unites=unites)  # excludes parts that a newer change replaced
    new = _paths(path, value, rule)
    counting = {} if current is None else _paths(path, current.value, rule)
    before = {
        subpath: counting.get(subpath) if unites and rule == "sum" else resolved.value
        for subpath in _parts(replica, path)
        if (resolved := _resolve(replica.changes(subpath), rule)) is not None
    }
    same = [
        subpath
        for subpath in before.keys() & counting.keys() & new.keys()
        if is_same(before[subpath], new[subpath])
    ]
    changed = {subpath: leaf for subpath, leaf in new.items() if subpath not in same}
    # their contents are rewritten too
    new_containers = [f"{subpath}/" for subpath, leaf in changed.items() if leaf in ({}, [])]
    if new_containers:
        changed |= {
            subpath: leaf for subpath, leaf in new.items() if subpath.startswith(tuple(new_containers))
        }
    sums = []
    for subpath, leaf in changed.items() if rule == "sum" else ():
        others = [other for other in replica.changes(subpath) if other.site != (site or replica.site)]
        added = [other.value for other in others if not other.is_removed]
        if all(map(is_number, (leaf, *added))) and not overflows(replica.changes(subpath)):
            share = _sum([leaf, *[-other for other in added]])
            if _is_storable(share):  # otherwise the value replaces all shares
                changed[subpath] = share
                sums.append(subpath)
    removed_paths = [subpath for subpath in before if subpath not in new]
    if changed or removed_paths:
        holders = [path[:index] for path in changed for index, sign in enumerate(path) if sign == "/"]
        replica.write(changed, now_ms, removed=removed_paths, adds=sums, above=holders, site=site)


def write_unsplit(replica: Replica, path: str, rule: BothChanged, now_ms: int) -> None:
    """Rewrite a value as a single path, which every rule can read, before switching from `rule` to another
    rule.
    """
    resolved = read(replica, path, rule)
    if resolved is not None:
        removed = [subpath for subpath in _parts(replica, path) if subpath != path]
        replica.write({path: resolved.value}, now_ms, removed=removed)


def is_equal_under_rule(first: Any, other: Any, rule: BothChanged) -> bool:
    """Return whether two values are equal under a rule. The rule `set` ignores list order."""
    return first == other or (rule == "set" and _split(first, rule) == _split(other, rule))


def choices_by_name(choices: Collection[Change]) -> dict[str, Change]:
    """Map a short name that users can type, such as `gw-1` or `cloud`, to each conflicting version."""
    short = [
        CLOUD if change.site.startswith(CLOUD_SITE_PREFIX) else change.site.partition("/")[0]
        for change in choices
    ]
    return {
        name if short.count(name) == 1 else change.site: change
        for name, change in zip(short, choices, strict=True)
    }


def _resolve(changes: Changes, rule: BothChanged) -> ResolvedValue | None:
    live_changes = [change for change in changes if not change.is_removed]
    if not live_changes:
        return None
    last = changes[-1]
    if rule == "sum":
        others = [change for change in live_changes if not is_number(change.value)]
        if not others:
            return ResolvedValue(_sum([change.value for change in live_changes]), last.number, last.site)
        # a non-numeric value replaced the sum, of which the other sites hold only their shares
        last = others[-1]
    if rule == "ask" and any(
        (change.value, change.is_removed) != (last.value, last.is_removed) for change in changes
    ):
        return ResolvedValue(None, last.number, last.site, changes)
    if rule in {"gateway", "cloud"}:
        preferred = [change for change in changes if is_gateway(change.site) is (rule == "gateway")]
        last = preferred[-1] if preferred else last
    return None if last.is_removed else ResolvedValue(last.value, last.number, last.site)


def is_number(value: Any) -> bool:
    """Whether a JSON value is a number."""
    return isinstance(value, int | float) and not isinstance(value, bool)


def add_shares(shares: Collection[Any]) -> int | float | None:
    """Return one share that replaces these shares of a sum, or None if there is no such number."""
    if not shares or not all(map(is_number, shares)):
        return None
    return total if _is_storable(total := _sum(shares)) else None


def _is_storable(share: float) -> bool:
    return -(2**63) <= share < 2**64 if isinstance(share, int) else math.isfinite(share)


def is_same(first: Any, other: Any) -> bool:
    """Whether two JSON values are equal: `true` is not `1`."""
    return bool(first == other) and isinstance(first, bool) is isinstance(other, bool)


def _sum(values: Collection[int | float]) -> int | float:
    """Add numbers in decimal arithmetic, so that 0.1 + 0.2 is 0.3."""
    if all(isinstance(number, int) for number in values):
        return sum(values)
    return float(sum([Decimal(repr(number)) for number in values]))


def _parts(replica: Replica, path: str) -> Iterator[str]:
    return iter([subpath for subpath in replica if subpath == path or subpath.startswith(f"{path}/")])


def _paths(path: str, value: Any, rule: BothChanged) -> dict[str, Any]:
    leaves = {} if value is None else _split(value, rule, PATH_CHARACTERS_MAX - len(path))
    return {path + rest: leaf for rest, leaf in leaves.items()}


def _split(value: Any, rule: BothChanged, length_max: int = PATH_CHARACTERS_MAX) -> dict[str, Any]:
    """Split a value into leaves, keyed by relative path.

    An object with unprintable or overlong field names is not split.
    """
    if isinstance(value, list) and rule == "set":
        return {"": [], **{f"/{_element(element)}": element for element in value}}
    if not isinstance(value, dict):
        return {"": value}
    leaves: dict[str, Any] = {"": {}}
    for field, field_value in value.items():
        name = f"/{_escape(field)}"
        inner = _split(field_value, rule, length_max - len(name))
        if not name.isprintable() or max(map(len, inner)) + len(name) > length_max:
            return {"": value}
        leaves |= {name + rest: leaf for rest, leaf in inner.items()}
    return leaves


def _reassemble(
    leaves: Mapping[str, Changes], rule: BothChanged, since: int = 0, *, unites: bool = False
) -> ResolvedValue | None:
    """Reassemble a value from its leaves, ignoring those older than `since`, which a whole object or list
    replaced.
    """
    root = _resolve(leaves.get("", ()), rule)
    if root is None or root.at_ms < since:
        return None
    is_list = rule == "set" and root.value == []
    if len(leaves) == 1 or not (is_list or isinstance(root.value, dict)):
        return root
    groups: dict[str, dict[str, Changes]] = {}
    for rest, changes in leaves.items():
        if rest:
            name, slash, inner = rest[1:].partition("/")
            groups.setdefault(name, {})[slash + inner] = changes
    since = 0 if unites and not root.value else root.at_ms
    children = {
        name: child
        for name, inside in groups.items()
        if name.startswith(ELEMENT) is is_list
        and (child := _reassemble(inside, rule, since, unites=unites)) is not None
    }
    last = max([root, *children.values()], key=lambda child: (child.at_ms, child.site))
    if is_list:
        return ResolvedValue(
            sorted([child.value for child in children.values()], key=_sort_key), last.at_ms, last.site
        )
    fields = {**root.value, **{_unescape(name): child.value for name, child in children.items()}}
    return ResolvedValue(dict(sorted(fields.items())), last.at_ms, last.site)


def _element(value: Any) -> str:
    text = json.dumps(value, sort_keys=True)
    if len(text) > ELEMENT_CHARACTERS_MAX:
        text = hashlib.sha256(text.encode()).hexdigest()
    return ELEMENT + _escape(text)


def _sort_key(value: Any) -> tuple[bool, float, str]:
    """Return the sort key of a list element: numbers first, then other values."""
    is_numeric = is_number(value)
    return not is_numeric, value if is_numeric else 0, json.dumps(value, sort_keys=True)


def _escape(name: str) -> str:
    """Escape a name as in a JSON Pointer (RFC 6901)."""
    return name.replace("~", "~0").replace("/", "~1")


def _unescape(name: str) -> str:
    return name.replace("~1", "/").replace("~0", "~")
