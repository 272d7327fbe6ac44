"""A real gateway with a real MariaDB: the conformance suite, and crashes of both."""

import json
import re

import pytest
from asyncmy.errors import ProgrammingError
from click.testing import CliRunner

from gateway.cli.uplinks import uplinks
from tests.support.seeds import chosen, sample
from tests.system.process import dump_journal, no_tracebacks
from tests.system.waiting import Background, until
from tests.uplink.conformance.laws import SINK_LAWS, check_law, laws_of
from tests.uplink.conformance.rig import Rig
from tests.uplink.conformance.trial import UPLINK, Trial

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


class SamplesRig(Rig):
    is_exactly_once = True
    counts = "SELECT value_int FROM readings WHERE device = %s AND tag = 'count' AND value IS NOT NULL"
    table = "samples"

    def __init__(self, database):
        self.database, self.port = database, database.server.port

    def uplink(self, port, folder):
        return {**self.database.uplink(folder, port), "batch": {"every": "50ms"}, "timeout": "2s"}

    def received(self, device):
        try:
            return [int(count) for (count,) in self.database.query(self.counts, device)]
        except ProgrammingError:  # the table does not exist yet
            return []

    def refuse_everything(self):
        self.database.query(f"ALTER USER {self.database.user} ACCOUNT LOCK")
        return "locked"

    def refused_rows(self, device):
        [(tag_id,)] = self.database.query("SELECT id FROM tags WHERE device = %s AND tag = 'count'", device)
        return f"NEW.tag_id = {tag_id} AND NEW.number IS NOT NULL"

    def refuse_device(self, device):
        self.database.query(
            f"CREATE TRIGGER closed BEFORE INSERT ON {self.table} FOR EACH ROW IF {self.refused_rows(device)}"
            " THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'the line is closed'; END IF"
        )
        return "the line is closed"

    def accept_everything(self):
        self.database.query(f"ALTER USER {self.database.user} ACCOUNT UNLOCK; DROP TRIGGER IF EXISTS closed")


class WideRig(SamplesRig):
    counts = "SELECT count FROM runs WHERE device = %s AND count IS NOT NULL"
    table = "runs"

    def __init__(self, database):
        super().__init__(database)
        database.query("CREATE TABLE runs (time datetime(6), device text, count bigint)")

    def rule(self):
        return {"match": "*/count", "table": "runs"}

    def refused_rows(self, device):
        return f"NEW.device = '{device}' AND NEW.count IS NOT NULL"


@pytest.fixture
def trial(database, tmp_path):
    background = Background()
    trial = Trial(SamplesRig(database), tmp_path, background)
    yield trial
    trial.gateway.kill()
    background.close()
    no_tracebacks([trial.gateway])


@pytest.mark.parametrize("law", chosen(laws_of("mysql"), *SINK_LAWS))
def test_law(law, database, tmp_path):
    check_law(law, SamplesRig(database), tmp_path)


@pytest.mark.parametrize("law", sample(["lost_response", "partial_acceptance", "kill"], every=3, first=1))
def test_law_for_wide_rows(law, database, tmp_path):
    check_law(law, WideRig(database), tmp_path)


def test_each_row_that_is_set_aside_is_shown_with_its_reason(database, trial):
    def show(*words):
        result = CliRunner().invoke(uplinks, ["show", UPLINK, *words, "--state", str(trial.gateway.state)])
        return result.stdout.splitlines() if result.exit_code == 0 else []

    trial.rig = WideRig(database)
    database.query(
        "CREATE TRIGGER checked BEFORE INSERT ON runs FOR EACH ROW"
        " IF NEW.device = 'd1' AND NEW.count IN (2, 3)"
        " THEN SET @reason = concat('fault ', NEW.count); SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = @reason;"
        " END IF"
    )
    trial.configure()
    trial.gateway.start()
    until(lambda: len(show("runs")) == 4, "two rows")
    assert trial.gateway.stop()[0] == 0
    trial.gateway.start()
    views = [json.loads(line) for line in until(lambda: show("--json"), "the rows")]
    assert {json.loads(view["payload"])["values"]["count"]: view["reason"] for view in views} == {
        count: f"fault {count} (error 1644)" for count in (2, 3)
    }
    assert show()[0].startswith("runs: fault ")
    assert re.fullmatch(r'  20\S+  {"count":[23]}', show()[1])


def test_each_value_and_alarm_arrives_once_across_crashes_of_both_sides(server, database, trial):
    trial.configure()
    config = json.loads((trial.gateway.config_dir / "gateway.yaml").read_text())
    config["devices"]["d1"]["tags"]["count"]["alarm"] = {"high": 3}
    trial.gateway.configure(config | {"alarms": {"publish": [{"uplink": UPLINK}]}})
    trial.gateway.start()
    trial.await_everything()
    trial.await_scans(20)
    server.crash()
    until(lambda: trial.status()["state"] == "down", "the outage")
    trial.await_scans(20)
    server.start()
    trial.await_everything()
    trial.await_scans(5)
    trial.gateway.kill()
    server.crash()
    on_disk = [
        value
        for record in dump_journal(trial.gateway.state)
        for point, value, *_ in record.batch.rows()
        if point.name == "d1/count" and value is not None
    ]
    server.start()
    trial.gateway.start()
    trial.await_counts("d1", [*range(1, max(on_disk) + 1), trial.read() + 1])
    trial.await_healthy()
    trial.check_received()
    # After a crash, the gateway publishes every alarm again with a new sequence.
    alarms = "SELECT site, gateway, name, state, count(*) - count(DISTINCT sequence) FROM alarms"
    assert database.query(f"{alarms} WHERE tag = 'count' AND active GROUP BY 1, 2, 3, 4") == [
        ("test", "gw", "d1/count:high", "active", 0)
    ]
