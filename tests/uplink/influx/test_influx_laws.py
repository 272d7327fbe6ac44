"""The uplink conformance suite, and alarms, against InfluxDB 1 and VictoriaMetrics."""

import pytest

from tests.support.influxdb import PASSWORD, TAG_VALUES_MAX, USER, influxdb, victoria_metrics
from tests.support.seeds import sample
from tests.system.plant import CountingUnits
from tests.system.process import Gateway, no_tracebacks
from tests.system.publishing.outage_site import site
from tests.system.waiting import Background, until
from tests.uplink.conformance.laws import check_law, laws_of
from tests.uplink.conformance.rig import Rig

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

QUICK = {"kind": "influx", "timeout": "2s", "batch": {"every": "50ms"}}


@pytest.fixture(scope="module")
def influx(tmp_path_factory):
    with influxdb(tmp_path_factory.mktemp("influxdb")) as server:
        yield server


class InfluxRig(Rig):
    is_exactly_once = True

    def __init__(self, server):
        self.port, self._server, self._database = server.port, server, server.create_database()
        self._refused = None

    def uplink(self, port, folder):
        return {**QUICK, "url": f"http://127.0.0.1:{port}", "database": self._database}

    def received(self, device):
        rows = self._server.query(f"SELECT \"count\" FROM {device} WHERE gateway = 'gw'", self._database)
        return [row["count"] for row in rows]

    def refuse_everything(self):
        self._server.query(f"DROP DATABASE {self._database}")
        return f"the database '{self._database}' does not exist"

    def refuse_device(self, device):
        self._refused = device
        self._server.query(f"DROP MEASUREMENT {device}", self._database)
        lines = "\n".join(f"{device},gateway=other{n} x=1" for n in range(TAG_VALUES_MAX))
        assert self._server.request("POST", f"/write?db={self._database}", lines.encode())[0] == 204
        return "max-values-per-tag"

    def accept_everything(self):
        if self._refused:
            self._server.query(f"DROP SERIES FROM {self._refused} WHERE gateway = 'other0'", self._database)
        else:
            self._server.query(f"CREATE DATABASE {self._database}", self._database)


class VictoriaRig(Rig):
    def __init__(self, server):
        self.port, self._server = server.port, server

    def uplink(self, port, folder):
        return {**QUICK, "url": f"http://127.0.0.1:{port}", "database": "plant"}

    def received(self, device):
        return [value for series in self._server.export(f"{device}_count") for value in series["values"]]

    def refuse_everything(self):
        self._restart(f"-httpAuth.username={USER}", f"-httpAuth.password={PASSWORD}")
        return "401 Unauthorized"

    def refuse_device(self, device):
        pytest.skip("VictoriaMetrics confirms every line, even one that it drops")

    def accept_everything(self):
        self._restart()

    def _restart(self, *flags):
        self._server.kill()
        self._server.flags = flags
        self._server.start()


@pytest.mark.parametrize("law", laws_of("influx"))
def test_law(law, influx, tmp_path):
    check_law(law, InfluxRig(influx), tmp_path)


@pytest.mark.parametrize(
    "law", sample([law for law in laws_of("influx") if law != "partial_acceptance"], every=9)
)
def test_law_at_victoria_metrics(law, tmp_path):
    with victoria_metrics(tmp_path / "server") as server:
        check_law(law, VictoriaRig(server), tmp_path)


def test_alarms_arrive_and_no_value_is_lost_when_the_server_is_killed(influx, tmp_path):
    rig, background = InfluxRig(influx), Background()
    plant = CountingUnits(background, units=1)
    plant.start()
    uplink = rig.uplink(influx.port, tmp_path) | {"backoff": {"min": "20ms", "max": "200ms"}}
    config = site(plant, 0, uplinks={"db": uplink}, publish=[{"uplink": "db", "report": {"on": "scan"}}])
    config["gateway"]["name"] = "gw"
    config["devices"]["d1"]["tags"]["count"]["alarm"] = {"high": 3}
    config["alarms"] = {"publish": [{"uplink": "db"}]}
    gateway = Gateway(tmp_path, config)

    def complete_alarms():
        """A query during a write can return only some fields of a point."""
        rows = influx.query("SELECT * FROM alarms WHERE active = true", uplink["database"])
        return [row for row in rows if None not in map(row.get, ("state", "active", "limit"))]

    try:
        gateway.start()
        (alarm,) = until(complete_alarms, "an alarm")
        influx.kill()
        until(lambda: gateway.uplink("db")["state"] == "down", "the outage")
        influx.start()
        expected = set(range(1, plant.counts[1] + 2))
        until(lambda: expected <= set(rig.received("d1")), "all values")
    finally:
        gateway.kill()
        background.close()
    assert (alarm["name"], alarm["state"], alarm["active"], alarm["limit"]) == (
        "d1/count:high",
        "active",
        True,
        3,
    )
    no_tracebacks([gateway])
