"""State without an owner is discarded after 30 days of running time, and never on probation."""

import asyncio

from gateway.core.probation import Probation
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.ownerless import Ownerless


class Run:
    """One run of a gateway, and its clock."""

    def __init__(self, folder, *identities, uptime_days=0):
        self.days, self.discarded, self.probation = uptime_days, set(), Probation()
        file = AtomicFile(RealFileSystem(), folder / "ownerless")
        self.register = Ownerless(file, clock=self, probation=self.probation)
        self.register.open()
        self.report(*identities)

    def monotonic_ns(self):
        return self.days * 86_400 * 10**9

    def report(self, *identities):
        self.register.report("totals", identities, self.discarded.update)

    def after(self, days):
        self.days += days
        if self.register.is_due:
            asyncio.run(self.register.maintain(asyncio.to_thread))
        return self.discarded


def test_running_time_adds_up_across_restarts(tmp_path):
    assert not Run(tmp_path, "a").after(20)
    run = Run(tmp_path, "a", "b", uptime_days=500)
    assert not run.after(9)
    assert run.after(1) == {"a"}
    assert "another 20 days: b." in run.register.health().notices[0]


def test_probation_postpones_the_end(tmp_path):
    run = Run(tmp_path, "a")
    run.probation.begin()
    assert not run.after(40)
    run.probation.end()
    assert run.after(1) == {"a"}
    assert not run.register.has_findings


def test_the_period_restarts_if_the_owner_returns_or_the_file_is_damaged(tmp_path):
    run = Run(tmp_path, "a")
    run.after(29)
    run.report()
    run.report("a")
    assert not run.after(29)
    (tmp_path / "ownerless").write_text("damaged")
    assert not Run(tmp_path, "a").after(29)


def test_nothing_is_written_while_all_state_has_an_owner(tmp_path):
    asyncio.run(Run(tmp_path).register.save(asyncio.to_thread))
    assert not list(tmp_path.iterdir())
