"""Releases are written, switched, kept and removed."""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from gateway.fleet.content.tree import Tree, scan_tree
from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.releases.building import describe_driver, describe_release
from gateway.fleet.releases.releases import Releases
from tests.fleet.releases.packages import write_release, write_wheel
from tests.fleet.releases.programs import MODULES, Programs

pytestmark = pytest.mark.slow

USES_DRIVER = "import hwmon\nprint(hwmon.NAME)\n"


def test_the_package_is_the_first_good_release_and_the_base_of_deltas(programs: Programs) -> None:
    published = scan_tree(describe_release(programs.home, programs.work)[0])
    programs.releases.ensure_first_release()
    state = programs.releases.state()
    assert state.current == state.last_good
    assert not state.is_on_probation
    assert programs.releases.trees_in_use() == {published.digest}
    assert published.digest in programs.store.trees()
    assert programs.runs() == "1"


def test_a_prepared_release_runs_only_after_the_switch(programs: Programs) -> None:
    programs.releases.ensure_first_release()
    second = programs.releases.prepare(programs.tree("2"))
    assert programs.runs() == "1"
    programs.releases.switch(second)
    assert programs.releases.state().is_on_probation
    assert (programs.runs(), programs.runs("last-good")) == ("2", "1")
    programs.releases.end_probation()
    programs.releases.roll_back()  # no effect: the probation is over
    assert (programs.runs(), programs.runs("last-good")) == ("2", "2")


def test_rollback_ends_probation(programs: Programs) -> None:
    programs.start_probation("2")
    programs.releases.roll_back()
    assert not programs.releases.state().is_on_probation
    assert programs.runs() == "1"


def test_identical_files_of_two_releases_are_stored_once(programs: Programs) -> None:
    programs.start_probation("2")
    old = programs.home / "last-good" / MODULES / "gateway"
    assert (old / "__init__.py").samefile(programs.file(f"{MODULES}/gateway/__init__.py"))
    assert not (old / "__main__.py").samefile(programs.file(f"{MODULES}/gateway/__main__.py"))


def prepare_and_switch(releases: Releases, tree: Tree) -> None:
    releases.switch(releases.prepare(tree))


class PowerCut(BaseException):
    pass


@pytest.mark.integration
@pytest.mark.parametrize("last_step", ["end_probation", "roll_back"])
def test_each_step_can_be_repeated_after_a_power_cut_at_any_rename(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, last_step: str
) -> None:
    # it would sync the whole disk
    monkeypatch.setattr("gateway.fleet.content.store.sync_file_system", lambda _: None)
    left = [-1]

    def cut(real: Callable[..., None]) -> Callable[..., None]:
        def renaming(*arguments: object) -> None:
            left[0] -= 1
            if left[0] == 0:
                raise PowerCut
            real(*arguments)

        return renaming

    monkeypatch.setattr(os, "replace", cut(os.replace))
    monkeypatch.setattr(os, "rename", cut(os.rename))
    for number in itertools.count(1):
        left[0] = -1
        programs = Programs(tmp_path / str(number))
        releases, tree = programs.releases, programs.tree("2")
        left[0] = number
        steps = (
            releases.ensure_first_release,
            partial(prepare_and_switch, releases, tree),
            getattr(releases, last_step),
        )
        for step in steps:
            try:
                step()
            except PowerCut:
                current = releases.state().current
                assert current is None or releases.verify_files(current) == [], number
                step()
        state = releases.state()
        assert not state.is_on_probation
        assert releases.describe(state.current or "").version == (
            "2" if last_step == "end_probation" else "1"
        )
        if left[0] > 0:
            break
    assert number > 15


def test_drivers_are_carried_over_to_a_new_package(programs: Programs) -> None:
    wheel = write_wheel(programs.work / "hwmon-1.0-py3-none-any.whl", {"hwmon.py": "NAME = 'sensors'\n"})
    driver = programs.store.adopt(describe_driver([wheel], programs.work)[0])
    programs.releases.switch(programs.releases.prepare(programs.tree("2", program=USES_DRIVER), [driver]))
    programs.releases.end_probation()
    assert programs.runs() == "sensors"
    shutil.rmtree(programs.home / MODULES)
    write_release(programs.home / MODULES, "3", program=USES_DRIVER + "print(3)")
    programs.releases.adopt()
    assert programs.runs() == "sensors\n3"
    assert driver.digest in programs.releases.trees_in_use()


@pytest.mark.parametrize("damaged", ["release.json", "drivers/*/hwmon.py"])
def test_adopting_the_package_repairs_any_corruption(
    programs: Programs, caplog: pytest.LogCaptureFixture, damaged: str
) -> None:
    wheel = write_wheel(programs.work / "hwmon-1.0-py3-none-any.whl", {"hwmon.py": "NAME = 'sensors'\n"})
    driver = programs.store.adopt(describe_driver([wheel], programs.work)[0])
    programs.releases.switch(programs.releases.prepare(programs.tree("2"), [driver]))
    programs.releases.end_probation()
    next(programs.file("").glob(damaged)).write_text("damaged")
    programs.releases.adopt()
    assert programs.runs() == "1"
    assert "omitted: publish" in caplog.text


def test_adopting_the_package_ends_probation(programs: Programs) -> None:
    programs.start_probation("2")
    programs.releases.adopt()
    assert not programs.releases.state().is_on_probation
    assert programs.runs() == "1"


def test_old_releases_are_removed_unless_running(programs: Programs) -> None:
    releases = programs.releases
    waits = programs.start_probation("2", program="print(flush=True)\ninput()\n")
    command = [releases.python_of(waits), "-m", "gateway"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=programs.work) as child:
        assert child.stdout is not None
        child.stdout.readline()
        assert (releases.release_of(child.pid), releases.release_of(os.getpid())) == (waits, None)
        for version in "345":
            releases.end_probation()
            programs.start_probation(version)
        releases.collect()
        assert versions(programs) == ["2", "3", "4", "5"]
        child.communicate(b"\n")
    assert releases.release_of(child.pid) is None
    releases.collect()
    programs.store.collect(releases.trees_in_use())
    assert versions(programs) == ["3", "4", "5"]
    assert programs.runs() == "5"


def versions(programs: Programs) -> list[str]:
    folders = [path for path in (programs.home / "releases").iterdir() if path.is_dir()]
    return sorted(programs.releases.describe(folder.name).version for folder in folders)


def test_altered_release_is_not_activated_and_is_rewritten(programs: Programs) -> None:
    tree = programs.tree("2")
    second = programs.releases.prepare(tree)
    (programs.home / "releases" / second / "bin/extra").write_text("")
    with pytest.raises(UpdateRejectedError, match="cannot start: bin/extra was added"):
        programs.releases.switch(second)
    programs.releases.switch(programs.releases.prepare(tree))
    assert programs.runs() == "2"


@pytest.mark.parametrize(
    ("known", "advice"), [((4, 5), "an intermediate release first"), ((1, 2), "a newer one")]
)
def test_release_must_support_the_formats_that_the_last_good_one_writes(
    tmp_path: Path, known: tuple[int, int], advice: str
) -> None:
    programs = Programs(tmp_path, formats={"log": (1, 3)})
    with pytest.raises(
        UpdateRejectedError, match=f"format 'log', but release 1 writes version 3: .*{advice}"
    ):
        programs.start_probation("2", formats={"log": known})


def test_without_a_package_there_is_nothing_to_adopt(programs: Programs) -> None:
    shutil.rmtree(programs.home / "lib")
    with pytest.raises(FleetError, match="expected the files of the Debian package"):
        programs.releases.adopt()
    programs.start_probation("2")
    programs.releases.roll_back()
    assert programs.releases.state().current is None
