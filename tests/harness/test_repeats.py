"""A few failed real-time tests are repeated and reported as flaky. Any other failure is final."""

import pytest

from tests.harness.inner_run import run_pytest

# Long: each case starts pytest several times.
pytestmark = [pytest.mark.integration, pytest.mark.long]

HEAD = """
import os, pathlib, pytest

def run_number(name):
    with pathlib.Path(f"runs-{name}").open("a") as file:
        file.write("x")
        return file.tell()
"""
RACES = """
@pytest.mark.integration
@pytest.mark.parametrize("name", [f"a::{number} [é]" for number in range(COUNT)])
def test_race(name): assert run_number(name) > 1, "lost the race"

def test_stable(): assert run_number("stable") == 1
"""


def run(folder, tests, *options):
    code, output = run_pytest(folder, HEAD + tests, "--long", "--repeat-failures=flaky", *options)
    return code, output, sorted(path.stat().st_size for path in folder.glob("runs-*"))


def test_five_races_are_reported_with_their_first_failure_and_the_run_passes(tmp_path):
    code, output, runs = run(tmp_path, RACES.replace("COUNT", "5"), "-n1")
    assert (code, runs) == (0, [1, 3, 3, 3, 3, 3]), output
    assert output.count("FLAKY tests/test_one.py::test_race") == 5
    assert "lost the race" in output.rpartition("FLAKY")[2]
    assert output.splitlines()[-1].startswith("1 passed, 5 flaky")
    assert ["lost the race" in path.read_text() for path in tmp_path.glob("flaky/*")] == [True] * 5


def test_six_failures_are_not_repeated(tmp_path):
    code, output, runs = run(tmp_path, RACES.replace("COUNT", "6"))
    assert (code, runs) == (1, [1] * 7), output
    assert "No test is repeated: 6 failed" in output


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("assert run_number('a') == 2", 3),
        ("assert run_number('a') > 1; pytest.skip()", 2),
        ("assert run_number('a') > 1; os._exit(0)", 2),
    ],
)
def test_both_repeats_must_pass(tmp_path, body, expected):
    code, output, runs = run(tmp_path, f"@pytest.mark.integration\ndef test_a(): {body}")
    assert (code, runs) == (1, [expected]), output
    assert not (tmp_path / "flaky").exists()


FINAL = """
import asyncio
from hypothesis import given, strategies
from tests.support import virtual_time
from tests.support.data_checks import data_check

def test_first_tier(): assert False

@pytest.mark.integration
class TestSecondTier:
    def test_virtual(self): assert virtual_time.run(asyncio.sleep(1))

    def test_real(self): assert asyncio.run(asyncio.sleep(0))

    @pytest.mark.never_repeated
    def test_campaign(self): assert False

    @given(strategies.none())
    def test_property(self, value): assert value

    def test_data(self):
        try:
            with data_check():
                assert False
        finally:
            raise OSError("the clean-up fails too")
"""
PRINT_REASONS = """
def pytest_runtest_logreport(report):
    if report.failed:
        print(f"\\n>>{report.nodeid.rpartition('::')[2]}: {report.final_because}")
"""


def test_kinds_of_failure_that_are_final(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "conftest.py").write_text(PRINT_REASONS)
    _, output, _ = run(tmp_path, FINAL, "--tb=no", f"--confcutdir={tmp_path}")
    assert [line[2:] for line in output.splitlines() if line.startswith(">>")] == [
        "test_first_tier: is not in the second tier",
        "test_virtual: runs in virtual time",
        "test_real: None",
        "test_campaign: is marked never_repeated",
        "test_property: is a property test",
        "test_data: failed a check for lost or wrong data",
    ], output


@pytest.mark.parametrize(
    ("test", "options", "reason"),
    [
        ("def test_z(): assert run_number('z') > 1", [], "is not in the second tier"),
        ("@pytest.mark.kills\ndef test_z(): run_number('z') > 1 or os._exit(1)", ["-n1"], "crashed"),
    ],
    ids=["first tier", "crash"],
)
def test_one_final_failure_fails_the_run(tmp_path, test, options, reason):
    code, output, runs = run(tmp_path, RACES.replace("COUNT", "1") + test, *options)
    assert (code, runs) == (1, [1, 1, 1]), output
    assert f"No test is repeated: tests/test_one.py::test_z {reason}" in output
