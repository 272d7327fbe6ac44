"""Which rights each method needs. A method without a line here is denied to everybody."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, TypeAlias

from gateway.cluster.storage.applications.rights import COMMAND, READ, READ_TAGS, WRITE, Rights

Rule: TypeAlias = Callable[[Any, Rights], str]
"""Request → what of it is not allowed, for people; empty where all is."""

_END: Final = "\U0010ffff"  # behind every key that begins with what stands before it


def _needs(verb: str, names: Iterable[str], rights: Rights) -> str:
    for name in names:
        if not rights.may(verb, name):
            return f"{verb} {name}"
    return ""


def _needs_any(*verbs: str) -> Rule:
    """For what touches no key yet."""

    def rule(_request: Any, rights: Rights) -> str:
        return "" if any(map(rights.may_any, verbs)) else f"{' or '.join(verbs)} anything"

    return rule


def _read(request: Any, rights: Rights) -> str:
    return "" if rights.may(READ, request.key) else f"{READ} {request.key}"


def _writes(request: Any, rights: Rights) -> str:
    return _needs(WRITE, [write.key for write in request.writes], rights)


def _range(range_: Any, rights: Rights) -> str:
    """Somewhere in it must be something to read: else an empty answer would say that nothing is there.

    Of what is found, only keys that the application may read are shown.
    """
    kind = range_.WhichOneof("range")
    if kind == "bounds":
        first, end = range_.bounds.first, range_.bounds.end
    else:
        first, end = range_.prefix, range_.prefix and range_.prefix + _END
    return "" if rights.may_within(READ, first, end) else f"{READ} {first or 'any key'}"


def _watch(request: Any, rights: Rights) -> str:
    if not request.ranges:
        return _needs_any(READ)(request, rights)
    return next(filter(None, (_range(range_, rights) for range_ in request.ranges)), "")


def _transact(request: Any, rights: Rights) -> str:
    """Whether a condition holds tells what is there: that is reading."""
    written = [
        operation.write.key if operation.WhichOneof("kind") == "write" else operation.delete
        for operations in (request.then, request.otherwise)
        for operation in operations
    ]
    return _needs(READ, [one.key for one in request.conditions], rights) or _needs(WRITE, written, rights)


def _tags(verb: str) -> Rule:
    return lambda request, rights: _needs(verb, request.tags, rights)


_STORAGE: Final = "edgegateway.v1.StorageService/"
_OBJECTS: Final = "edgegateway.v1.ObjectService/"
_GATEWAY: Final = "edgegateway.v1.GatewayService/"

RULES: Final[dict[str, Rule]] = {
    f"{_STORAGE}Read": _read,
    f"{_STORAGE}ReadMany": lambda request, rights: _needs(READ, request.keys, rights),
    f"{_STORAGE}Write": lambda request, rights: _needs(WRITE, (request.write.key,), rights),
    f"{_STORAGE}WriteMany": _writes,
    f"{_STORAGE}WriteEach": _needs_any(WRITE),  # each is judged as a Write
    f"{_STORAGE}Delete": lambda request, rights: _needs(WRITE, (request.key,), rights),
    f"{_STORAGE}DeleteMany": lambda request, rights: _needs(WRITE, request.keys, rights),
    f"{_STORAGE}List": lambda request, rights: _range(request.range, rights),
    f"{_STORAGE}Query": lambda request, rights: _range(request.range, rights),
    f"{_STORAGE}Watch": _watch,
    f"{_STORAGE}Transact": _transact,
    f"{_STORAGE}OpenSession": _needs_any(WRITE),
    f"{_STORAGE}GrantLease": _needs_any(WRITE),
    f"{_STORAGE}RenewLeases": _needs_any(WRITE),  # one's own: see `gateway.cluster.storage.leases`
    f"{_STORAGE}RevokeLeases": _needs_any(WRITE),  # as above
    f"{_OBJECTS}PutChunks": _needs_any(WRITE),
    f"{_OBJECTS}Commit": lambda request, rights: _needs(WRITE, (request.key,), rights),
    f"{_OBJECTS}Download": lambda request, rights: _needs(READ, (request.address.key,), rights),
    f"{_OBJECTS}ListVersions": _read,
    f"{_GATEWAY}ListTags": _needs_any(READ_TAGS),  # shows only those that the application may read
    f"{_GATEWAY}ReadTags": _tags(READ_TAGS),
    f"{_GATEWAY}SubscribeTags": _needs_any(READ_TAGS),  # as ListTags
    f"{_GATEWAY}ReadHistory": _tags(READ_TAGS),
    f"{_GATEWAY}Command": lambda request, rights: _needs(COMMAND, (request.tag,), rights),
}
CHANGING: Final = frozenset(
    f"{_STORAGE}{name}"
    for name in (
        *("Write", "WriteMany", "WriteEach", "Delete", "DeleteMany", "Transact"),
        *("OpenSession", "GrantLease", "RenewLeases", "RevokeLeases"),
    )
) | {f"{_OBJECTS}Commit", f"{_GATEWAY}Command"}
"""Their answers say what was done, also to an application that was revoked meanwhile."""
