"""The rights that each gRPC method requires. A method that is not listed here is always denied."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, TypeAlias

from gateway.cluster.storage.applications.rights import COMMAND, READ, READ_TAGS, WRITE, Rights

Rule: TypeAlias = Callable[[Any, Rights], str]
"""A function that returns a description of the denied part of a request, or an empty string if
it is allowed.
"""

_END: Final = "\U0010ffff"  # appended to a prefix, sorts after every key with that prefix


def _needs(verb: str, names: Iterable[str], rights: Rights) -> str:
    for name in names:
        if not rights.may(verb, name):
            return f"{verb} {name}"
    return ""


def _needs_any(*verbs: str) -> Rule:
    """Return a rule that requires any right for one of `verbs`, for methods that name no key."""

    def rule(_request: Any, rights: Rights) -> str:
        return "" if any(map(rights.may_any, verbs)) else f"{' or '.join(verbs)} anything"

    return rule


def _read(request: Any, rights: Rights) -> str:
    return "" if rights.may(READ, request.key) else f"{READ} {request.key}"


def _writes(request: Any, rights: Rights) -> str:
    return _needs(WRITE, [write.key for write in request.writes], rights)


def _range(range_: Any, rights: Rights) -> str:
    """Require that some key in the range is readable, or an empty response would imply that the range is
    empty.

    The results are then filtered to the keys that the application may read.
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
    """Check a transaction. Its conditions reveal the state of their keys, so they need the read right."""
    written = [
        operation.write.key if operation.WhichOneof("kind") == "write" else operation.delete
        for operations in (request.then, request.otherwise)
        for operation in operations
    ]
    return _needs(READ, [condition.key for condition in request.conditions], rights) or _needs(
        WRITE, written, rights
    )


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
    f"{_STORAGE}WriteEach": _needs_any(WRITE),  # each write is then authorised as a Write
    f"{_STORAGE}Delete": lambda request, rights: _needs(WRITE, (request.key,), rights),
    f"{_STORAGE}DeleteMany": lambda request, rights: _needs(WRITE, request.keys, rights),
    f"{_STORAGE}List": lambda request, rights: _range(request.range, rights),
    f"{_STORAGE}Query": lambda request, rights: _range(request.range, rights),
    f"{_STORAGE}Watch": _watch,
    f"{_STORAGE}Transact": _transact,
    f"{_STORAGE}OpenSession": _needs_any(WRITE),
    f"{_STORAGE}GrantLease": _needs_any(WRITE),
    f"{_STORAGE}RenewLeases": _needs_any(WRITE),  # own leases only: see `gateway.cluster.storage.leases`
    f"{_STORAGE}RevokeLeases": _needs_any(WRITE),  # as above
    f"{_OBJECTS}PutChunks": _needs_any(WRITE),
    f"{_OBJECTS}Commit": lambda request, rights: _needs(WRITE, (request.key,), rights),
    f"{_OBJECTS}Download": lambda request, rights: _needs(READ, (request.address.key,), rights),
    f"{_OBJECTS}ListVersions": _read,
    f"{_GATEWAY}ListTags": _needs_any(READ_TAGS),  # lists only the tags that the application may read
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
"""Methods that make changes.

Their responses are delivered even if the application was revoked during the call.
"""
