"""The same readings give the same history under random publish rules, reloads, slow lines and thinning."""

from __future__ import annotations

import itertools
import random
from types import SimpleNamespace

import pytest

from gateway.config.load import load
from gateway.core.batch import Batch, ScanPart
from gateway.core.samples import Sample
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.journal.settings import JournalSettings
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.history_rule import history_copies, history_streams
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.subscriptions import columns_of, subscriptions_of
from tests.pipeline.journal.columnar.compacting import CompactingJournal
from tests.pipeline.journal.support import DAY_NS, SECOND_NS, N
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

SITE = """
version: 1
gateway: {name: g}
journal: {history: {match: ["*/force", "*/door"], report: %s}}
devices:
  press:
    host: 127.0.0.1
    unit: 1
    tags:
      force: {at: "hr:0", type: int16, deadband: 2, attributes: {group: process}}
      door: {at: "hr:1", type: int16, attributes: {group: safety}}
      other: {at: "hr:2", type: int16, attributes: {group: safety}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1"}}
publish: [%s]
"""
SELECTIONS = ['match: "*/*"', "where: {group: safety}", "where: {group: process}", 'match: "*/door"']
THINNED = "report: {on: scan}, buffer: {full: thin}"
LOSSY = [THINNED, "report: {min: 7s}", "report: {on: scan, min: 5s}", "on_slow_line: {min: 9s}"]
COMPLETE = ["report: {}", "report: {on: scan}", "report: {heartbeat: 4s}", "on_slow_line: wait"]


class OfflineHub:
    """A hub and a journal, whose uplink is away."""

    def __init__(self, folder, report, topic="{device}/{tag}"):
        self.folder, self.report, self.topic = folder, report, topic
        self.store = CompactingJournal(settings=JournalSettings(segment_bytes=4000))
        self.layouts = compile_site(self.load([])).layouts
        journal = self.store.journal
        self.hub = Hub(
            clock=self.store.clock,
            journal=SimpleNamespace(append=journal.append_all, is_blocked=journal.is_blocked),
            epoch=journal.epoch,
            image=Image(self.layouts),
            set_alarm=lambda _ns: None,
        )
        self.cursors = []

    def load(self, rules):
        texts = [f'{{uplink: cloud, topic: "{n}/{self.topic}", {rule}}}' for n, rule in enumerate(rules)]
        (self.folder / "gateway.yaml").write_text(SITE % (self.report, ", ".join(texts)))
        return load(self.folder, kinds())

    def reload(self, rules):
        site, journal, streams, slow = self.load(rules), self.store.journal, [], {}
        for rule in subscriptions_of(site):
            streams.append(Stream(rule.name, rule.policy, N, columns_of(rule, self.layouts)[N]))
            slow[rule.name] = getattr(rule.rule.model.on_slow_line, "min_ns", 0)
            limits = {"keep_ns": DAY_NS, "max_bytes": 2000, "full": OverflowPolicy(rule.buffer.full)}
            self.cursors.append(journal.cursor(rule.name, lane=N, streams=frozenset([rule.name]), **limits))
        streams += history_streams(site, self.layouts)
        journal.set_copies(history_copies(site, self.layouts))
        self.hub._connect([(stream, ()) for stream in streams], Image(self.layouts))
        self.hub.throttle(slow)

    def run(self, seed, configurations):
        chance, clock, values = random.Random(seed), self.store.clock, (0, 0, 0)
        for rules in configurations:
            self.reload(rules)
            for _ in range(50):
                self.store.wait(SECOND_NS)
                values = tuple(value + chance.randint(-1, 1) for value in values)
                now = {"received_ns": clock.wall_ns(), "monotonic_ns": clock.monotonic_ns()}
                self.hub.put(Batch(layout=self.layouts[0], values=values, **now))
                self.hub.on_deadline(clock.monotonic_ns())
                self.store.journal.maintain()
                self.store.journal.commit()
        self.store.seal()
        return self

    def history(self, tag):
        rows = self.store.rows(wanted=lambda _device, name: name == tag, from_ns=0, to_ns=1 << 62)
        return [(row.time_ns, row.value, row.missing) for row in rows if isinstance(row, Sample)]


def random_rules(chance, choices):
    return [f"{chance.choice(SELECTIONS)}, {chance.choice(choices)}" for _ in range(chance.randrange(4))]


def changes(history):
    return [next(equal) for _, equal in itertools.groupby(history, lambda row: row[1:])]


@pytest.mark.parametrize("report", ["{}", "{min: 3s, heartbeat: 10s}"])
@seeds(2, of=20)
def test_rules_that_omit_values_leave_the_history_unchanged(tmp_path, seed, report):
    chance = random.Random(seed)
    alone = OfflineHub(tmp_path, report).run(seed, [[]] * 3)
    plant = OfflineHub(tmp_path, report).run(
        seed, [[THINNED, *random_rules(chance, LOSSY)] for _ in range(3)]
    )
    assert plant.cursors[0].thinned
    for cursor in plant.cursors:
        cursor.skip_to(plant.store.journal.end(N))
    plant.store.journal.commit()  # finishes the last thinning job
    unmatched = plant.history("other")
    assert any(missing for _, _, missing in unmatched)
    for _ in ("rows", "columns"):
        assert plant.history("force") == alone.history("force")
        assert plant.history("door") == alone.history("door")
        assert plant.history("other") == unmatched
        plant.store.compact()
    assert all(plant.store.stages()[:-1])


@seeds(2, of=40)
def test_the_history_has_every_change_under_any_rules(tmp_path, seed):
    chance = random.Random(seed)
    every = OfflineHub(tmp_path, "{on: scan}").run(seed, [[]] * 4)
    plant = OfflineHub(tmp_path, "{}").run(seed, [random_rules(chance, LOSSY + COMPLETE) for _ in range(4)])
    assert changes(plant.history("door")) == changes(every.history("door"))
    recorded, readings = plant.history("force"), every.history("force")
    assert set(recorded) <= set(readings)
    for time_ns, value, _ in readings:  # two rules may measure the deadband from different values
        assert abs(max(row for row in recorded if row[0] <= time_ns)[1] - value) <= 2 * 2


@pytest.mark.parametrize("others", [[], ["report: {}"]])
def test_a_rule_that_joins_parts_to_rows_leaves_each_value_its_time(tmp_path, others):
    plant = OfflineHub(tmp_path, "{}", topic="{device}")
    plant.reload(['report: {on: scan}, format: template, template: "row"', *others])
    clock = plant.store.clock
    for part, columns in ((ScanPart.MORE, (0,)), (ScanPart.LAST, (1, 2))):
        plant.store.wait(3 * SECOND_NS)
        now = {"received_ns": clock.wall_ns(), "monotonic_ns": clock.monotonic_ns()}
        plant.hub.put(Batch(layout=plant.layouts[0], part=part, columns=columns, values=columns, **now))
    plant.store.journal.commit()
    plant.store.seal()
    assert plant.hub.counters.records == 3 + 2 * len(others)  # the row and its parts
    for _ in ("rows", "columns"):
        assert plant.history("door") == [(now["received_ns"], 1, 0)]
        plant.store.compact()


def test_a_rule_that_starts_to_thin_spares_what_it_recorded_for_the_history(tmp_path):
    every = OfflineHub(tmp_path, "{on: scan}").run(0, [[]] * 2)
    plant = OfflineHub(tmp_path, "{on: scan}").run(0, [["report: {on: scan}"], [THINNED]])
    assert plant.cursors[0].thinned
    assert plant.history("door") == every.history("door")
