"""The context of a resource during validation: its container, and the targets of its references."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from drivers.fhir.fhirpath.targets import LITERAL

_PARAMETER_URL: Final = "http://hl7.org/fhir/StructureDefinition/parameters-fullUrl"


def objects_in(values: Any) -> Iterator[tuple[int, Mapping[str, Any]]]:
    """Yield the index and value of each JSON object in a list. Any other value yields nothing."""
    for index, item in enumerate(values if isinstance(values, list) else ()):
        if isinstance(item, dict):
            yield index, item


class Entries:
    """The resources of a Bundle or of Parameters, indexed by URL and version.

    FHIR R4, "Bundle", "Resolving references in Bundles".
    """

    def __init__(self, holder: Mapping[str, Any]) -> None:
        self.holder: Final = holder
        self.is_bundle: Final = holder.get("resourceType") == "Bundle"
        self.anchors: frozenset[str] | None = None  # targets of narrative links, collected on first use
        # keyed by URL and version; "" lists all versions, and None the resources without a version
        self._by_url: Final[dict[tuple[str, str | None], list[Mapping[str, Any]]]] = {}
        self._urls: Final[dict[int, str]] = {}  # keyed by the id() of each resource
        self._names: Final[set[str]] = set()  # such as Patient/1
        self._scopes: dict[int, Scope] | None = None  # keyed by the id() of each reference
        for url, resource in _bundle_entries(holder) if self.is_bundle else _parameter_entries(holder):
            meta = resource.get("meta")
            version = meta.get("versionId") if isinstance(meta, dict) else None
            self._names.add(_name(resource))
            self._urls[id(resource)] = url
            for key in ("", version if version and isinstance(version, str) else None) if url else ():
                self._by_url.setdefault((url, key), []).append(resource)

    def url_of(self, resource: Any) -> str | None:
        """Return the fullUrl of a resource: empty if it has none, and None if it is not an entry."""
        return self._urls.get(id(resource))

    def scope_of(self, reference: Any) -> Scope | None:
        """Return the scope of the resource that holds this Reference or URL, or None if none does."""
        if self._scopes is None:
            self._scopes = dict(_references_in(Scope(self.holder, entries=self)))
        return self._scopes.get(id(reference))

    def has_name(self, name: str) -> bool:
        """Return whether an entry has this type and id, such as Patient/1, whatever its fullUrl."""
        return name in self._names

    def matches(self, reference: str, url: str) -> Sequence[Mapping[str, Any]]:
        """Return the resources that a reference can mean in the entry with the fullUrl `url`.

        A relative reference uses that entry's base URL. A version is compared with `meta.versionId`.
        """
        address, _, version = reference.partition("/_history/")
        if ":" not in address and (address, "") not in self._by_url:
            entry = LITERAL.fullmatch(url)
            if entry is None or not entry["base"]:
                return ()
            address = entry["base"] + address
        return self._by_url.get((address, version)) or self._by_url.get((address, None)) or ()

    def find(self, reference: str, url: str) -> Mapping[str, Any] | None:
        """Return the first result of `matches`, or None."""
        return next(iter(self.matches(reference, url)), None)


def _references_in(outermost: Scope) -> Iterator[tuple[int, Scope]]:
    """Yield the id() of each Reference, its URL and each canonical `#id`, with the scope of its resource."""
    waiting = [(outermost.resource, outermost)]
    while waiting:
        parent, scope = waiting.pop()
        for name, content in parent.items():
            if name == "reference":
                yield id(parent), scope
            for child in content if isinstance(content, list) else (content,):
                if isinstance(child, dict):
                    is_resource = "resourceType" in child and name in {"resource", "outcome"}
                    waiting.append((child, scope.for_value(child) if is_resource else scope))
                # Python shares strings of one character, so their id() does not identify a place
                elif isinstance(child, str) and len(child) > 1 and (name == "reference" or child[0] == "#"):
                    yield id(child), scope


def _name(resource: Mapping[str, Any]) -> str:
    type_, id_ = resource.get("resourceType"), resource.get("id")
    return f"{type_}/{id_}" if isinstance(type_, str) and isinstance(id_, str) else ""


def _bundle_entries(bundle: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any]]]:
    for _index, entry in objects_in(bundle.get("entry")):
        url, resource = entry.get("fullUrl"), entry.get("resource")
        if isinstance(resource, dict):
            yield (url if isinstance(url, str) else ""), resource


def _parameter_entries(parameters: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the resources of all parameters and parts, by their parameters-fullUrl or else as Type/id."""
    waiting = [parameter for _index, parameter in objects_in(parameters.get("parameter"))]
    for parameter in waiting:
        waiting += [part for _index, part in objects_in(parameter.get("part"))]
        resource = parameter.get("resource")
        if isinstance(resource, dict):
            urls = (
                extension.get("valueUri")
                for _index, extension in objects_in(parameter.get("extension"))
                if extension.get("url") == _PARAMETER_URL
            )
            yield next((url for url in urls if isinstance(url, str)), _name(resource)), resource


def index_entries(resource: Mapping[str, Any], outer: Entries | None = None) -> Entries | None:
    """Return the entries against which the references in a resource resolve.

    A Bundle has its own. So do Parameters, unless they are inside a Bundle, whose index is `outer`.
    """
    name = resource.get("resourceType")
    return Entries(resource) if name == "Bundle" or (name == "Parameters" and outer is None) else outer


class Scope:
    """The surroundings of one resource, used to resolve its references."""

    __slots__ = (
        "_contained", "_outer", "anchors", "container", "context", "element_ids", "entries", "levels",
        "resource", "selections", "url",
    )  # fmt: skip

    def __init__(
        self,
        resource: Mapping[str, Any],
        *,
        outer: Scope | None = None,
        entries: Entries | None = None,
        url: str = "",
        levels: int = 1,
    ) -> None:
        """Create a scope. `outer` is the container's scope if the resource is contained.

        `entries` indexes its Bundle, in which it has the fullUrl `url`. `levels` is the number of steps in
        its path.
        """
        self.resource: Final = resource
        self.container: Final[Mapping[str, Any]] = resource if outer is None else outer.container
        self.entries: Final[Entries | None] = entries if outer is None else outer.entries
        self.url: Final[str] = url if outer is None else outer.url
        self.levels: Final = levels
        self.context: Any = None  # FHIRPath context, created by the first invariant
        self.anchors: frozenset[str] | None = None  # targets of narrative links, collected on first use
        # for each FHIRPath extension context, the id() of the elements that it selects
        self.selections: Final[dict[str, frozenset[int]]] = {}
        self.element_ids: Final[dict[str, int]] = {}  # the id() of the element that has each id
        self._outer: Final = outer
        self._contained: dict[Any, Mapping[str, Any]] | None = None

    @property
    def outermost(self) -> Scope:
        """The scope of the container."""
        return self if self._outer is None else self._outer.outermost

    def contained(self) -> Mapping[Any, Mapping[str, Any]]:
        """Return the contained resources of the container, by id."""
        if self._outer is not None:
            return self._outer.contained()
        if self._contained is None:
            contained = self.resource.get("contained")
            items = contained if isinstance(contained, list) else ()
            resources = [item for item in items if isinstance(item, dict) and isinstance(item.get("id"), str)]
            self._contained = {item["id"]: item for item in reversed(resources)}
        return self._contained

    def resolve(self, reference: Any) -> Mapping[str, Any] | None:
        """Return the target of a Reference or URL, or None if it is not available."""
        address = reference.get("reference") if isinstance(reference, dict) else reference
        if not isinstance(address, str):
            return None
        if address.startswith("#"):
            return self.container if address == "#" else self.contained().get(address[1:])
        return None if self.entries is None else self.entries.find(address, self.url)

    def follow(self, reference: Any) -> Mapping[str, Any] | None:
        """Like `resolve`, for a Reference or URL that may belong to another entry of the Bundle."""
        owner = None if self.entries is None else self.entries.scope_of(reference)
        return (owner or self).resolve(reference)

    def for_value(self, value: Any) -> Scope:
        """Return the scope of a referenced resource. An element has the scope of its resource."""
        if value is self.container:
            return Scope(value, entries=self.entries, url=self.url)
        if not isinstance(value, dict):
            return self
        id_ = value.get("id")
        if value is self.resource or (isinstance(id_, str) and self.contained().get(id_) is value):
            return Scope(value, outer=self if self._outer is None else self._outer)
        url = None if self.entries is None else self.entries.url_of(value)
        if url is None and "resourceType" not in value:
            return self
        return Scope(value, entries=index_entries(value, self.entries), url=self.url if url is None else url)
