"""The console's cluster page, rendered from the status as a gateway encodes it."""

from __future__ import annotations

import msgspec
import pytest

from gateway.pipeline.views.source import ClusterView, ExternalStoreView, MemberView
from tests.console import console_in_memory as in_memory
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow
NOTICES = WRITES, OBJECTS = "the store stops accepting writes", "objects may become unreadable"


@pytest.mark.parametrize(
    ("survives", "quorum_survives", "notices"),
    [(1, None, []), (0, None, [WRITES]), (1, 1, []), (0, 1, [OBJECTS]), (0, 0, [WRITES])],
)
def test_page_shows_versions_and_what_another_failure_would_cost(
    tmp_path, survives, quorum_survives, notices
):
    view = ClusterView(
        name="plant",
        member=1,
        state="leader",
        leader=1,
        survives=survives,
        quorum_survives=quorum_survives,
        unlisted=(7,),
        members=(MemberView(number=1, address="10.0.0.1", role="voter", is_connected=True, version="9.8.7"),),
    )

    async def render() -> str:
        app = in_memory.console(tmp_path)
        in_memory.Gateway(lambda _: (200, {"cluster": msgspec.to_builtins(view)})).connect_console(app)
        response = await in_memory.send_request(
            app, "GET", "/system/cluster", cookie="gateway-session=of-anna"
        )
        return response.body.decode()

    html = run(render())
    assert [notice for notice in NOTICES if notice in html] == notices
    assert "<td>9.8.7</td>" in html
    assert "gateway cluster remove 7" in html


def test_pages_name_the_stores_that_programs_use(tmp_path):
    trouble = "etcd has lost redundancy: not serving: 10.0.0.23:2379"
    external = (
        ExternalStoreView(name="etcd", holds="keys", survives=0, trouble=trouble),
        ExternalStoreView(name="S3", holds="objects", move="still to move: 3 chunks on member 1"),
        ExternalStoreView(name="NATS", holds="keys", is_in_use=False),
    )
    view = ClusterView(name="plant", member=1, state="leader", leader=1, survives=1, external=external)
    omission = "the backup omits the content of objects: back up the S3 bucket separately"
    job = {
        "id": "1",
        "what": "backup",
        "by": "anna",
        "state": "done",
        "begun_ms": 1,
        "size": 1,
        "result": "a",
    }
    body = {"cluster": msgspec.to_builtins(view), "jobs": [{**job, "lines": [f"warning: {omission}"]}]}

    async def render(path: str) -> str:
        app = in_memory.console(tmp_path)
        in_memory.Gateway(lambda _: (200, body)).connect_console(app)
        return (
            await in_memory.send_request(app, "GET", path, cookie="gateway-session=of-anna")
        ).body.decode()

    html = run(render("/system/cluster"))
    for text in (
        "their keys in etcd (failures tolerated: 0)",
        "only the gateways' own store",
        trouble,
        "3 chunks",
        "Programs do not use NATS.",
    ):
        assert text in html
    backup = run(render("/system/backup"))
    assert omission in backup
