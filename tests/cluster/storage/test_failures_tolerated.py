"""All members report the same number of failures tolerated."""

from __future__ import annotations

import pytest

from gateway.api.management.wire import CopyCount, ObjectState
from gateway.cluster.embedded.object_copies import with_object_copies
from gateway.pipeline.views.source import ClusterView, MemberView


def tolerated(size, state, *, down=()):
    members = tuple(
        MemberView(number=number, address="", role="voter", is_connected=number not in down)
        for number in range(1, size + 1)
    )
    view = ClusterView(name="a", member=1, state="leader", survives=size // 2 - len(down), members=members)
    return with_object_copies(view, state).survives


@pytest.mark.parametrize("size", [3, 5])
def test_the_others_agree_with_a_member_whose_storage_platform_is_down(size):
    count = CopyCount(copies=size // 2 + 1)
    assert tolerated(size, ObjectState(count=count)) == size // 2
    away = ObjectState(count=count, members_away=("3",))
    assert tolerated(size, away) == tolerated(size, ObjectState()) == 0
    assert tolerated(size, away, down=[3]) == size // 2 - 1
