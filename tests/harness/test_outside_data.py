"""Tests of outside data skip without `../shared`, even in CI, and fail if it lacks their file."""

import re

import pytest

from tests.harness.inner_run import run_pytest
from tests.support.source_files import python_files, text_of

TESTS = """
import pathlib, pytest
from tests.support import outside_data

SHARED = outside_data.SHARED = pathlib.Path("data").absolute()

@pytest.mark.interop
@pytest.mark.outside_data(SHARED / "present")
def test_present(): pass

@pytest.mark.interop
def test_missing(): outside_data.require_data(SHARED / "missing")

@pytest.mark.interop
@pytest.mark.outside_data(SHARED / "empty")
@pytest.mark.parametrize("file", list(SHARED.glob("empty/*")))
def test_each_file(file): pass
"""


@pytest.mark.integration
def test_only_a_missing_folder_skips(tmp_path):
    code, output = run_pytest(tmp_path, TESTS, "--long", ci="true")
    assert (code, "3 x ../shared is missing" in output) == (0, True), output

    (tmp_path / "data/empty").mkdir(parents=True)
    (tmp_path / "data/present").touch()
    code, output = run_pytest(tmp_path, TESTS, "--long")
    assert (code, "1 failed, 1 passed, 1 error" in output) == (1, True), output
    assert set(re.findall(r"shared lacks (\w+)", output)) == {"missing", "empty"}


def test_one_module_locates_the_data():
    path_to_shared = re.compile(r'(ROOT\.parent|parents\[\d\]) / "shared')
    texts = {path.name: text for path in python_files("tests") if '/ "shared' in (text := text_of(path))}
    assert [name for name, text in texts.items() if path_to_shared.search(text)] == ["outside_data.py"]
