"""Authorises DICOM services by the caller's AE title together with its address or certificate name."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

Callers: TypeAlias = Mapping[str, Iterable[object]]
"""The allowed networks and certificate names by AE title. An empty list allows any caller with that title."""


class Caller(NamedTuple):
    """The identity of a calling application entity."""

    title: str
    host: str
    names: frozenset[str] = frozenset()  # DNS names in its certificate

    def __str__(self) -> str:
        """Return a text for the audit log, such as `SCANNER2 at 10.0.3.9`."""
        return f"{self.title} at {self.host}"


class Rights:
    """The permissions of a source's callers.

    `callers` may send objects; if it is empty, every caller may. `query` may query and retrieve. `worklist`
    may query the worklist and report performed procedure steps.
    """

    def __init__(self, callers: Callers, query: Callers, worklist: Callers) -> None:
        self._callers: Final = _read(callers)
        self._query: Final = _read(query)
        self._worklist: Final = _read(worklist)

    def may_send(self, caller: Caller) -> bool:
        """Return whether the caller may use C-STORE."""
        return not self._callers or _is_listed(self._callers, caller)

    def may_search(self, caller: Caller) -> bool:
        """Return whether the caller may use C-FIND, C-GET and C-MOVE."""
        return _is_listed(self._query, caller)

    def may_use_worklist(self, caller: Caller) -> bool:
        """Return whether the caller may query the worklist and report performed procedure steps."""
        return _is_listed(self._worklist, caller)

    def may_call(self, caller: Caller) -> bool:
        """Return whether the caller may use any service, which also permits C-ECHO."""
        return any(may(caller) for may in (self.may_send, self.may_search, self.may_use_worklist))


_Origins: TypeAlias = list[ipaddress.IPv4Network | ipaddress.IPv6Network | str]


def _read(callers: Callers) -> dict[str, _Origins]:
    return {title: [_parse_origin(str(origin)) for origin in origins] for title, origins in callers.items()}


def _parse_origin(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network | str:
    try:
        return ipaddress.ip_network(text)
    except ValueError:
        return text.lower()


def _is_listed(callers: Mapping[str, _Origins], caller: Caller) -> bool:
    origins = callers.get(caller.title.strip())
    if not origins:
        return origins is not None
    address = ipaddress.ip_address(caller.host.partition("%")[0])
    return any(origin in caller.names if isinstance(origin, str) else address in origin for origin in origins)
