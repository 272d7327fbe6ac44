"""A restore keeps the operating data that is newer than the backup, and lists what it sets aside."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from gateway.core.point import Priority
from gateway.core.samples import GapReason
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.number import NumberFile
from gateway.disk.state_directory import FIRST_EPOCH, HISTORY_LIMITS
from gateway.features.backup.cli import restore_command
from gateway.features.backup.restore import restore
from gateway.features.backup.scope import Scope
from gateway.pipeline.flow.calculated.counters import Count, CounterFile, with_gap_of_restore
from gateway.pipeline.journal.parts import downtime_gaps
from tests.features.backup.backup_rig import Box, batch, open_journal, seqs, tree

pytestmark = pytest.mark.slow

OPERATING = (
    "interventions",
    "outline",
    "counters",
    "audit/commands-000001.jsonl",
    "refused/a",
    "dicom/committed",
)
DASHBOARD = "features/dashboards/a.json"


def write_state(box, text):
    for name in (*OPERATING, DASHBOARD):
        (box.state / name).parent.mkdir(parents=True, exist_ok=True)
        (box.state / name).write_text(text)
    (box.config / "devices/a.yaml").write_text(f"devices: {{}}  # {text}\n")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "gw.backup"


@pytest.fixture
def used(tmp_path: Path, file: Path) -> Box:
    """A gateway that has run on since its backup."""
    box = Box(tmp_path / "used")
    box.fill(batches=6)
    write_state(box, "old")
    box.save(file)
    write_state(box, "new")
    journal = open_journal(box.state)
    journal.append(batch(journal.epoch, 77), lane=Priority.NORMAL, stream="a")
    journal.commit()
    journal.close()
    return box


@pytest.mark.parametrize(("scope", "dashboard"), [(Scope.FULL, "old"), (Scope.CONFIGURATION, "new")])
def test_the_same_gateway_keeps_its_operating_data(used, file, scope, dashboard):
    restore(file, config=used.config, state=used.state, force=True, scope=scope)
    assert "old" in (used.config / "devices/a.yaml").read_text()
    assert seqs(used.state) == [6, 77]
    assert {(used.state / name).read_text() for name in OPERATING} == {"new"}
    assert (used.state / DASHBOARD).read_text() == dashboard


def test_only_the_configuration_leaves_the_state_of_another_gateway_unchanged(used, file, tmp_path):
    other = Box(tmp_path / "other")
    other.fill()
    (other.state / "outline").write_text("other")
    before = tree(other.state)
    restore(file, config=other.config, state=other.state, force=True, scope=Scope.CONFIGURATION)
    assert tree(other.state) == before != tree(used.state)
    assert "old" in (other.config / "devices/a.yaml").read_text()


@pytest.mark.parametrize("first_epoch", [None, 7, 5000])
def test_a_journal_that_does_not_continue_the_backup_is_replaced_but_inhibits_stay(used, file, first_epoch):
    shutil.rmtree(used.state / "journal")
    if first_epoch:
        open_journal(used.state, first_epoch=first_epoch).close()
        NumberFile(used.state / "journal" / FIRST_EPOCH, filesystem=RealFileSystem()).write(first_epoch)
    done = used.restore(file, force=True)
    assert seqs(used.state) == [6]
    assert {(used.state / name).read_text() for name in ("interventions", "outline")} == {"new"}
    assert "the audit log and the used command ids" in done.plan.set_aside


@pytest.mark.parametrize("limits", ["as saved", "raised"])
def test_a_restore_warns_of_history_that_may_expire(used, tmp_path, limits):
    file, path = tmp_path / "later.backup", used.state / "journal" / HISTORY_LIMITS
    path.write_text("as saved")
    used.save(file)
    path.write_text(limits)
    done = used.restore(file, force=True)
    assert any("the next start deletes" in warning for warning in done.warnings) == (limits == "raised")
    assert not any("history" in text for text in done.plan.set_aside)


def test_the_command_lists_the_effect_first_and_audits_the_restore(used, file):
    arguments = [str(file), "--config", str(used.config), "--state", str(used.state), "--no-check"]
    before = tree(used.state)
    set_aside, _, kept = CliRunner().invoke(restore_command, arguments).stderr.partition("it would keep:")
    assert "dashboards" in set_aside
    assert "undelivered values" in kept
    assert tree(used.state) == before

    CliRunner().invoke(
        restore_command, [*arguments, "--force", "--configuration-only"], catch_exceptions=False
    )
    [log] = used.state.glob("audit/access-terminal-0*")
    assert '"did":"restored","whom":"configuration of gw, created at 2023' in log.read_text()


@pytest.mark.parametrize(("is_restored", "reason"), [(False, GapReason.OFF), (True, GapReason.RESTORED)])
def test_the_history_names_a_restore_as_the_reason_for_its_gap(used, file, tmp_path, is_restored, reason):
    epoch = (Box(tmp_path / "spare") if is_restored else used).restore(file, force=True).epoch
    runs = {number: SimpleNamespace(epoch=number, first_ns=0, last_ns=0) for number in (1000, epoch)}
    assert [gap.why for gap in downtime_gaps(runs)] == [reason]


def test_totals_are_marked_only_if_they_come_from_the_backup(tmp_path, file):
    used, empty, total = Box(tmp_path / "used"), Box(tmp_path / "empty"), Count("bay/trips", "prev + 1", 7.0)
    used.fill(batches=6)
    CounterFile(RealFileSystem(), used.state).write([total])
    used.save(file)
    for box, is_partial in [(used, False), (empty, True)]:
        box.restore(file, force=True)
        [count] = with_gap_of_restore(CounterFile(RealFileSystem(), box.state).read())
        assert (count.value, count.is_partial) == (7, is_partial)
