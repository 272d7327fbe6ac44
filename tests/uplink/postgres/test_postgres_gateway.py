"""A real gateway with a real PostgreSQL: the conformance suite, crashes, alarms and a corrected rule."""

import json
from contextlib import contextmanager, nullcontext

import asyncpg
import pytest

from tests.support.postgres import TEST_SETTINGS, pgbouncer, postgres
from tests.support.seeds import chosen, sample
from tests.system.plant import counting_tags
from tests.system.process import dump_journal, no_tracebacks
from tests.system.waiting import Background, until
from tests.uplink.conformance.laws import SINK_LAWS, check_law, laws_of
from tests.uplink.conformance.rig import Rig
from tests.uplink.conformance.trial import UPLINK, Trial

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


class SamplesRig(Rig):
    is_exactly_once = True
    counts = (
        "SELECT value_int FROM gateway.readings WHERE device = $1 AND tag = 'count' AND value IS NOT NULL"
    )
    table = "gateway.samples"

    def __init__(self, database, port=None):
        self.database, self.port = database, port or database.server.port

    def uplink(self, port, folder):
        return {**self.database.uplink(folder, port), "batch": {"every": "50ms"}, "timeout": "2s"}

    def received(self, device):
        try:
            return [int(count) for (count,) in self.database.query(self.counts, device)]
        except asyncpg.UndefinedTableError:
            return []

    def refuse_everything(self):
        self.database.execute(f"ALTER ROLE {self.database.user} SET default_transaction_read_only = on")
        return "read-only"

    def refused_rows(self, device):
        [(tag_id,)] = self.database.query(
            "SELECT id FROM gateway.tags WHERE device = $1 AND tag = 'count'", device
        )
        return f"tag_id = {tag_id} AND number IS NOT NULL"

    def refuse_device(self, device):
        self.database.execute(
            f"ALTER TABLE {self.table} ADD CONSTRAINT closed CHECK (NOT ({self.refused_rows(device)}))"
        )
        return 'check constraint "closed"'

    def accept_everything(self):
        self.database.execute(
            f"ALTER ROLE {self.database.user} RESET ALL;"
            f"ALTER TABLE IF EXISTS {self.table} DROP CONSTRAINT IF EXISTS closed"
        )


class WideRig(SamplesRig):
    counts = "SELECT count FROM runs WHERE device = $1 AND count IS NOT NULL"
    table = "runs"

    def __init__(self, database, port=None):
        super().__init__(database, port)
        database.execute("CREATE TABLE runs (time timestamptz, device text, count bigint)", as_owner=True)
        self.rule_table = "runs"

    def rule(self):
        return {"match": "*/count", "table": self.rule_table}

    def refused_rows(self, device):
        return f"device = '{device}' AND count IS NOT NULL"


@contextmanager
def trial_of(rig, folder):
    background = Background()
    trial = Trial(rig, folder, background)
    try:
        yield trial
    finally:
        trial.gateway.kill()
        background.close()
    no_tracebacks([trial.gateway])


@pytest.mark.parametrize("law", chosen(laws_of("postgres"), *SINK_LAWS))
def test_law(law, server, tmp_path):
    check_law(law, SamplesRig(server.create_database()), tmp_path)


@pytest.mark.parametrize("law", sample(["lost_response", "partial_acceptance", "kill"], every=3, first=0))
def test_law_for_wide_rows_behind_pgbouncer(law, server, tmp_path):
    database = server.create_database()
    with pgbouncer(server) as port:
        check_law(law, WideRig(database, port), tmp_path)


@pytest.mark.parametrize("is_pooled", sample([False, True], every=2, first=1))
def test_each_value_arrives_once_across_crashes_of_both_sides(tmp_path, is_pooled):
    # With these settings, the server would confirm commits that a crash loses.
    with postgres(f"{TEST_SETTINGS}synchronous_commit = off\nwal_writer_delay = 10s") as server:
        database = server.create_database()
        database.execute("CHECKPOINT")
        with (
            pgbouncer(server) if is_pooled else nullcontext() as port,
            trial_of(SamplesRig(database, port), tmp_path) as trial,
        ):
            trial.start()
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
            trial.gateway.start()
            server.start()
            trial.await_counts("d1", [*range(1, max(on_disk) + 1), trial.read() + 1])
            trial.await_healthy()
            trial.check_received()


def test_a_database_that_comes_back_empty_gets_the_constant_tags(server, tmp_path):
    database = server.create_database()
    rig = SamplesRig(database)
    rig.rule = lambda: {"match": "*/*", "report": {"on": "change"}}

    def constants():
        return rig.received("d1") and database.query("SELECT 1 FROM gateway.latest WHERE tag = 'constant'")

    with trial_of(rig, tmp_path) as trial:
        configure = trial.gateway.configure

        def with_constant(config):
            config["devices"]["d1"]["tags"]["constant"] = {"expr": "count * 0"}
            configure(config)

        trial.gateway.configure = with_constant
        trial.start()
        until(constants, "the first value")
        trial.await_everything()
        database.execute("ALTER SCHEMA gateway RENAME TO lost")
        until(constants, "the value in the new tables")


def test_values_wait_for_a_mistyped_table_and_arrive_after_a_reload(server, tmp_path):
    rig = WideRig(server.create_database())
    rig.rule_table = "rnus"
    with trial_of(rig, tmp_path) as trial:
        trial.start()
        until(lambda: "the table rnus does not exist" in trial.findings(), trial.findings)
        trial.await_scans(20)
        rig.rule_table = "runs"
        trial.configure()
        assert "configuration applied" in trial.gateway.reload()
        trial.await_everything()
        trial.await_healthy()
        trial.check_received()


@pytest.mark.parametrize("is_restarted", sample([False, True], every=2), ids=["reload", "restart"])
def test_removing_a_tag_without_a_column_unblocks_the_uplink(server, tmp_path, is_restarted):
    rig = WideRig(server.create_database())
    rig.rule = lambda: {"match": "*/*", "table": "runs"}
    for tag in counting_tags("fast"):
        rig.database.execute(f"ALTER TABLE runs ADD IF NOT EXISTS {tag} numeric")
    with trial_of(rig, tmp_path) as trial:
        trial.start(ballast=1)
        until(lambda: "no column for b0: add it" in trial.findings(), trial.findings)
        trial.await_scans(20)
        if is_restarted:
            trial.gateway.stop()
            trial.start()
        else:
            trial.configure()
            assert "configuration applied" in trial.gateway.reload()
        trial.await_counts("d1", [trial.read() + 5])
        until(lambda: "from an earlier configuration" in trial.findings(), trial.findings)
        rig.database.execute("ALTER TABLE runs ADD b0 real")
        trial.await_counts("d1", range(1, 19))
        trial.await_healthy()
        trial.check_received(in_order=False)


@pytest.mark.parametrize("make_rig", sample([SamplesRig, WideRig], every=2, first=1))
def test_the_backlog_of_a_changed_match_arrives_after_a_restart(make_rig, server, tmp_path):
    rig = make_rig(server.create_database())
    rig.refuse_everything()
    with trial_of(rig, tmp_path) as trial:
        trial.start()
        trial.await_scans(20)
        trial.gateway.stop()
        rule = rig.rule() | {"match": ["d1/count", "d2/count"]}
        rig.rule = lambda: rule
        rig.accept_everything()
        trial.start()
        trial.await_counts("d1", [*range(1, 19), trial.read() + 1])
        trial.await_healthy()
        trial.check_received(in_order=False)


def test_an_emptied_database_without_samples_gets_the_active_alarms(server, tmp_path):
    database = server.create_database()
    rig = WideRig(database)

    def alarms():
        try:
            return database.query("SELECT sequence FROM gateway.alarms WHERE tag = 'count' AND active")
        except asyncpg.UndefinedTableError:
            return []

    with trial_of(rig, tmp_path) as trial:
        trial.configure()
        config = json.loads((trial.gateway.config_dir / "gateway.yaml").read_text())
        config["devices"]["d1"]["tags"]["count"]["alarm"] = {"high": 3}
        trial.gateway.configure(config | {"alarms": {"publish": [{"uplink": UPLINK}]}})
        trial.gateway.start()
        first = until(alarms, "the alarm")
        database.execute("ALTER SCHEMA gateway RENAME TO lost")
        assert until(alarms, "the alarm in the new table") == first
        trial.await_everything()
        trial.check_received()  # no row of the user's table is repeated


def test_a_restart_adds_no_row_for_an_alarm_that_stays_active(server, tmp_path):
    database = server.create_database()

    def alarms():
        try:
            return database.query("SELECT details::text FROM gateway.alarms WHERE tag = 'count' AND active")
        except asyncpg.UndefinedTableError:
            return []

    with trial_of(SamplesRig(database), tmp_path) as trial:
        trial.configure()
        config = json.loads((trial.gateway.config_dir / "gateway.yaml").read_text())
        config["devices"]["d1"]["tags"]["count"]["alarm"] = {"high": 3}
        trial.gateway.configure(config | {"alarms": {"publish": [{"uplink": UPLINK}]}})
        trial.gateway.start()
        first = until(alarms, "the alarm")
        trial.gateway.stop()
        trial.gateway.start()
        trial.await_counts("d1", [trial.read("d1") + 2])
        assert alarms() == first


@pytest.mark.long
def test_alarms_reach_their_table(server, tmp_path):
    database = server.create_database()
    with trial_of(SamplesRig(database), tmp_path) as trial:
        trial.configure()
        config = json.loads((trial.gateway.config_dir / "gateway.yaml").read_text())
        config["devices"]["d1"]["tags"]["count"]["alarm"] = {"high": 3}
        trial.gateway.configure(config | {"alarms": {"publish": [{"uplink": UPLINK}]}})
        trial.gateway.start()
        trial.await_everything()
        query = "SELECT site, gateway, name, state, active FROM gateway.alarms WHERE tag = 'count' AND active"
        assert until(lambda: database.query(query), "the alarm") == [
            ("test", "gw", "d1/count:high", "active", True)
        ]
