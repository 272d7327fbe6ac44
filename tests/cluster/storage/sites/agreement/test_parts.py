"""All parts of an agent together."""

from __future__ import annotations

from collections import Counter

from gateway.cluster.storage.sites import service
from gateway.cluster.storage.sites.ports import SiteRequest


def test_request_types_have_unique_names() -> None:
    assert service.build_parts
    request_types = [kind for kind in SiteRequest.__subclasses__() if kind.__module__.startswith("gateway.")]
    assert len(request_types) > 10
    twice = [name for name, count in Counter(kind.__name__ for kind in request_types).items() if count > 1]
    assert not twice, "requests between sites are dispatched by name"
