"""The notes and warnings of `gateway check` about the `optional` key of destinations."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations_with_replacement, product

from gateway.config.document_models import PATIENTS, UPLINK, DocumentsSpec
from gateway.core.errors import Problem
from gateway.core.formatting import first_few, size
from gateway.features.documents.checks.route_overlap import are_disjoint


def optional_notes(spec: DocumentsSpec) -> Iterator[str]:
    """Explain the effect of a full queue for destinations that share documents."""
    undecided = []
    for name, others in _sharing(spec).items():
        model = spec.destinations[name].model
        if others and model.optional:
            yield (
                f"destination {name} is optional: above {size(model.max_bytes)} in its queue, it misses "
                f"documents that also go to {first_few(sorted(others), 5)}; `gateway documents catch-up` "
                "sends them while `documents: keep` and `max` retain them"
            )
        elif (
            "optional" not in model.model_fields_set
            and model.driver != UPLINK
            and any(not spec.destinations[other].model.optional for other in others)
        ):
            undecided.append(name)
    if undecided:
        yield (
            f"a full queue of {' or '.join(undecided)} makes sources reject documents for other destinations "
            "too: set `optional: true` on a destination that may miss documents, or `optional: false` to "
            "confirm this"
        )


def optional_warnings(spec: DocumentsSpec) -> Iterator[Problem]:
    """Yield a warning for each optional destination whose other settings defeat the purpose."""
    for name, others in _sharing(spec).items():
        model, path = spec.destinations[name].model, ("documents", "destinations", name, "optional")
        if not model.optional:
            continue
        if not others:
            yield Problem(
                path,
                f"optional destination {name}, which shares no documents with another",
                "a second destination for them: sources still reject them when its queue is full",
            )
        elif model.max_bytes >= spec.max_bytes or not spec.keep_ns:
            yield Problem(
                path,
                f"optional destination {name}, whose missed documents would soon be deleted",
                f"`documents: keep` above 0, and `documents: max` well above its {size(model.max_bytes)}",
            )


def _sharing(spec: DocumentsSpec) -> dict[str, set[str]]:
    """Return, for each destination, the others that may receive one of its documents."""
    sharing = {name: set[str]() for name, entry in spec.destinations.items() if entry.driver != PATIENTS}
    for first, second in combinations_with_replacement(spec.routes, 2):
        sources = set(first.carried_sources(spec.sources)).intersection(second.carried_sources(spec.sources))
        if not sources or are_disjoint(first.where, second.where):
            continue
        for name, other in product(sharing.keys() & first.to, sharing.keys() & second.to):
            filters = (spec.destinations[key].model.required_fields() for key in (name, other))
            if name != other and not are_disjoint(*filters):
                sharing[name].add(other)
                sharing[other].add(name)
    return sharing
