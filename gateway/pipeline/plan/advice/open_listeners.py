"""The rule that a listener beyond loopback that takes writes or documents states who may connect.

One that does not is open. `gateway check` warns of it, a form or a reload that adds or changes it is
rejected, and a running one raises an alarm.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias, cast

import msgspec

from gateway.config.keys.networks import is_local
from gateway.config.models import ServerLink
from gateway.config.site import Site
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.formatting import first_few
from gateway.core.health.components import ComponentKind, component_id

if TYPE_CHECKING:  # a site without documents does not load their models
    from gateway.config.document_models import DocumentsSpec, SourceModel

SUBJECT: Final = "open listeners"
REMEDY: Final = "Set `allow` to the addresses that may connect, or to the word any"
_HOSTS_NAMED: Final = 20
_BOOKKEEPING: Final = frozenset({"uid", "accept_moves"})  # changes of other entries need these keys

ServedHosts: TypeAlias = Callable[[str], Sequence[str]]
"""Returns the hosts that the component with this id has served since the gateway started."""


class OpenListener(msgspec.Struct, frozen=True, kw_only=True):
    """A server or source to which anyone on the network can write."""

    kind: ComponentKind
    name: str
    path: tuple[str | int, ...]  # of its entry in the configuration
    address: str
    takes: str
    settings: str  # a digest, which a rename does not change

    @property
    def text(self) -> str:
        """What is wrong, as a noun phrase."""
        return f"a {self.kind.value} on {self.address} that accepts {self.takes} from any client"

    def proposal(self, served: ServedHosts) -> str:
        """Return a sentence with the hosts that have connected, or an empty string."""
        hosts = served(component_id(self.kind, self.name))
        named = first_few(hosts, _HOSTS_NAMED)
        return f"Since the gateway started, these have connected: {named}." if hosts else ""

    def describe(self, served: ServedHosts) -> str:
        """Return its name, what is wrong, and the proposal."""
        return f"{self.name} is {self.text}. {self.proposal(served)}".rstrip()


class ListenerFacts(msgspec.Struct, frozen=True):
    """The change plan's facts about open listeners."""

    listeners: tuple[OpenListener, ...]


def open_listeners(site: Site) -> tuple[OpenListener, ...]:
    """Return the open listeners of a configuration."""
    found = []
    for name, link in site.links.items():
        if isinstance(link.model, ServerLink) and (address := _open_address(link.model)):
            has_writes = any(point.model.write for rule in site.exposed_on(name) for point in rule.points)
            if has_writes or link.model.takes_files:
                found.append(
                    OpenListener(
                        kind=ComponentKind.SERVER,
                        name=name,
                        path=link.path,
                        address=address,
                        takes="writes" if has_writes else "files",
                        settings=_digest(link.model),
                    )
                )
    documents = cast("DocumentsSpec | None", site.specs.get("documents"))
    for name, source in () if documents is None else documents.sources.items():
        if address := _open_address(source.model):
            found.append(
                OpenListener(
                    kind=ComponentKind.SOURCE,
                    name=name,
                    path=("documents", "sources", name),
                    address=address,
                    takes="documents",
                    settings=_digest(source.model),
                )
            )
    return tuple(found)


def listener_consequences(served: ServedHosts, change: Change) -> Iterator[Consequence]:
    """Block a reload that adds or changes an open listener. A start is never blocked."""
    old, new = change.old(ListenerFacts), change.new(ListenerFacts)
    if change.is_start or old is None or new is None:
        return
    known = {listener.settings for listener in old.listeners}
    if items := [listener.describe(served) for listener in new.listeners if listener.settings not in known]:
        yield Consequence(
            subject=SUBJECT,
            impact=Impact.BLOCKED,
            summary="A new or changed listener that takes writes or documents must state who may connect.",
            items=tuple([item.removesuffix(".") for item in items]),
            remedy=f"{REMEDY}.",
        )


def _open_address(model: ServerLink | SourceModel) -> str:
    address = model.unauthenticated_address()
    return "" if address is None or is_local(address.host) else str(address)


def _digest(model: ServerLink | SourceModel) -> str:
    """Digest only the written keys, so that the new keys of another release make no difference."""
    written = [(key, getattr(model, key)) for key in sorted(model.model_fields_set - _BOOKKEEPING)]
    return hashlib.sha256(repr(written).encode(errors="replace")).hexdigest()[:16]
