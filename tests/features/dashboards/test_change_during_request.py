"""A file that changes while a request is being audited, as when a pair copies its partner's edit."""

import json

import pytest

from gateway.api.management.auth.access_log import AccessLog
from tests.features.dashboards.dashboard_rig import DOOR, HEAT


@pytest.mark.parametrize(
    ("route", "body", "name"),
    [
        ("POST /dashboards/Hall/widgets", {"widgets": [HEAT]}, "Hall"),
        ("DELETE /dashboards/Hall", None, "Hall"),
        ("POST /dashboards", {"name": "Yard", "widgets": []}, "Yard"),
    ],
)
def test_the_request_does_not_replace_it(rig, monkeypatch, route, body, name):
    async def change(*arguments):
        await audit(*arguments)
        (rig.folder / f"{name.lower()}.json").write_text(json.dumps({"name": name, "widgets": [DOOR]}))

    audit = AccessLog.change
    rig.create("Hall", HEAT)
    monkeypatch.setattr(AccessLog, "change", change)
    assert rig.request(route, body)[0] == 409
    assert rig.kinds(name) == ["state"]
