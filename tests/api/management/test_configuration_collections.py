"""`/config/collections`, which the page Connections lists."""

from __future__ import annotations

import pytest

from gateway.core.role import Role
from tests.api.management.draft_rig import DraftRig


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path)
    yield rig
    rig.close()


def listed(rig, **query):
    code, listings = rig.request("GET collections", **query)
    assert code == 200, listings
    return {
        listing["collection"]["kind"]: [(entry["name"], entry["state"]) for entry in listing["entries"]]
        for listing in listings
        if listing["total"]
    }


def test_entries_are_listed_by_collection_with_their_changes_and_without_secrets(rig):
    server = {"driver": "modbus", "role": "server", "listen": "127.0.0.1:5020"}
    code, body = rig.edit(
        {"op": "add", "path": ["links", "scada"], "value": server},
        {"op": "add", "path": ["links", "spare"], "value": {"driver": "modbus", "host": "127.0.0.1"}},
        {"op": "add", "path": ["notify", "to", "chat"], "value": {"webhook": "http://127.0.0.1/s3cret"}},
        {"op": "set", "path": ["journal", "history"], "value": {"keep": "7d"}},
    )
    assert code == 200, body
    assert listed(rig) == {
        "gateway": [("gateway", "")],
        "link": [("plc", ""), ("spare", "new")],
        "recipient": [("chat", "new")],
        "server": [("scada", "new")],
        "history": [("history", "new")],
    }
    assert b"s3cret" not in rig.responses[-1]
    assert listed(rig, kind="link", offset=1, limit=1) == {"link": [("spare", "new")]}
    assert listed(rig, q="10.0.0.5") == {"link": [("plc", "")]}
    assert listed(rig, q="s3cret") == {}


def test_bad_requests_are_rejected(rig):
    assert rig.request("GET collections", kind="nothing")[0] == 404
    assert rig.request("GET collections", limit=1001)[0] == 400
    assert rig.request("GET collections", role=Role.OPERATOR)[0] == 403
