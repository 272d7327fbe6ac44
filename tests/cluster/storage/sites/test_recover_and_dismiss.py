"""`gateway cluster recover` and `dismiss` at a real site that was deposed."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cluster.storage.sites.site_processes import RealSites
from tests.system.waiting import until

pytestmark = pytest.mark.kills


def test_writes_of_a_deposed_leader_are_recovered_and_dismissed(tmp_path: Path) -> None:
    with RealSites(
        tmp_path, rules=[{"match": "orders/*", "at": ["north", "south"], "lead": "north"}]
    ) as sites:
        north, south = sites["north"], sites["south"]
        until(lambda: "replicated to this site" in south.cluster("leads"), "the copy")
        south.storages[1].kill()
        for key in ("orders/1", "orders/2"):
            until(lambda key=key: "done" in north.cluster("put", key, "500 bolts"), "the write")
        north.storages[1].kill()
        south.storages[1].start()
        until(lambda: "south leads orders/*" in south.cluster("take-over", "orders/*", "--yes"), "the lead")
        north.storages[1].start()
        until(lambda: "2 writes that the other sites do not have" in north.cluster("sites"), "the warning")
        assert "orders/1 is set aside: north wrote '500 bolts'" in north.cluster("leads")
        assert "either KEY or --all" in north.cluster("recover")
        assert "no write of orders/3 is set aside" in north.cluster("dismiss", "orders/3")
        assert "recovered 1 key" in north.cluster("recover", "orders/1")
        assert south.cluster("get", "orders/1").startswith("500 bolts")
        assert "dismissed 1 key" in north.cluster("dismiss", "--all")
        assert "set aside" not in north.cluster("leads")
        assert "500 bolts" not in south.cluster("get", "orders/2")
        audit = "".join(
            file.read_text() for file in (north.members.gateways[1].state / "audit").glob("access-*")
        )
        assert '"did":"recover-write","whom":"orders/1"' in audit
        assert '"did":"dismiss-write","whom":"all keys"' in audit
