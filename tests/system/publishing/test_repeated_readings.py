"""A reading that an OPC UA server repeats after the gateway's restart is one row in PostgreSQL."""

from __future__ import annotations

import pytest
from asyncua import ua
from asyncua.sync import Server

from gateway.features.demo.ports import free_port
from tests.support.postgres import postgres
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


@pytest.fixture
def scale():
    """The URL of a server, and its variable, which has one batch of 25 kg."""
    server, url = Server(), f"opc.tcp://127.0.0.1:{free_port()}"
    try:
        server.set_endpoint(url)
        server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
        server.register_namespace("mixer")
        weight = server.nodes.objects.add_variable_with_id(
            ua.NodeId("weight", 2), ua.QualifiedName("weight", 2), ua.Variant.double(0.0)
        )
        server.start()
        weight.write_value(25.0)
        yield url, weight
    finally:
        server.stop()


def test_a_restart_repeats_no_row(tmp_path, make_gateway, scale):
    url, weight = scale
    with postgres() as server:
        database = server.create_database()
        database.execute("CREATE TABLE batches (time timestamptz, weight real)", as_owner=True)
        gateway = make_gateway({
            "version": 1,
            "gateway": {"name": "gw"},
            "http": {"listen": "127.0.0.1:0"},
            "links": {"plc": {"driver": "opcua", "url": url, "security": "none"}},
            "devices": {
                "mixer": {"link": "plc", "tags": {"weight": {"at": "ns=2;s=weight"}}},
                "line": {"tags": {"twice": {"expr": "mixer/weight * 2"}}},
            },
            "uplinks": {"db": {"kind": "postgres", **database.uplink(tmp_path)}},
            "publish": [{"uplink": "db"}, {"match": "mixer/weight", "uplink": "db", "table": "batches"}],
        })  # fmt: skip

        def rows():
            if not database.query("SELECT to_regclass('gateway.readings')")[0][0]:
                return []
            union = "SELECT value FROM gateway.readings UNION ALL SELECT -weight FROM batches"
            return sorted(value for (value,) in database.query(union) if value is not None)

        gateway.start()
        until(lambda: rows() == [-25, 25, 50], "the first batch")
        gateway.stop()
        gateway.start()
        until(lambda: b"25.0" in gateway.get("/v1/points").body, "the repeated reading")
        weight.write_value(30.0)
        until(lambda: {-30, 30, 60} <= set(rows()), "the second batch")
        assert rows() == [-30, -25, 25, 30, 50, 60]
