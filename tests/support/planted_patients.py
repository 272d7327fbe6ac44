"""Patient names and numbers used in document tests. They must not appear in any unrestricted gateway output.

`tests/system/process.py` searches for them in each gateway's output and responses. For in-process tests, this
plug-in checks every log line.
"""

from __future__ import annotations

import logging
import re
from typing import Final

import pytest

from tests.support.data_checks import data_check

NUMBER: Final = "886420133"
PATIENTS: Final = re.compile(
    rb"\b(?:DOE\b|JANE|Quimbleford|Ottoline|Larkspur|Muster|Beispiel|Neu\^Max|Smith\^)|%s" % NUMBER.encode(),
    re.IGNORECASE,
)


@data_check()
def assert_no_patient_data(output: bytes, source: str) -> None:
    """Assert that no patient data appears in a gateway's logs, metrics or other unrestricted output."""
    match = PATIENTS.search(output)
    assert match is None, f"{source} has {output[max(0, match.start() - 200) : match.end() + 50]!r}"


class LogSearch(logging.Handler):
    """A log handler that collects the lines that contain patient data."""

    def __init__(self) -> None:
        super().__init__()
        self.found: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Check the line in the form in which it would be written."""
        from gateway.aio.host.logs import format_message

        line = format_message(record)
        if PATIENTS.search(line.encode(errors="replace")):
            self.found.append(line)


_SEARCH: Final = LogSearch()


def pytest_configure() -> None:
    """Install the log handler before the first test."""
    logging.getLogger("gateway").addHandler(_SEARCH)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown() -> None:
    """Fail a test during which patient data was logged."""
    leaked = _SEARCH.found[:]
    _SEARCH.found.clear()
    with data_check():
        assert not leaked, f"the log has a patient: {leaked[0]!r}"
