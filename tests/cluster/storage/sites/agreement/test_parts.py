"""All parts of an agent together."""

from __future__ import annotations

from collections import Counter

from gateway.cluster.storage.sites import parts
from gateway.cluster.storage.sites.ports import SiteRequest


def test_no_two_questions_have_the_same_name() -> None:
    assert parts.parts_of
    ours = [kind for kind in SiteRequest.__subclasses__() if kind.__module__.startswith("gateway.")]
    assert len(ours) > 10
    twice = [name for name, count in Counter(kind.__name__ for kind in ours).items() if count > 1]
    assert not twice, "a line tells questions by their names"
