"""Names and numbers of patients in tests of documents. Nothing that a gateway tells everybody may have them.

`tests/system/process.py` looks for them in what each gateway writes and answers. In tests without a process
this plugin looks at each line of the log.
"""

from __future__ import annotations

import logging
import re
from typing import Final

import pytest

NUMBER: Final = "886420133"
PATIENTS: Final = re.compile(
    rb"\b(?:DOE\b|JANE|Quimbleford|Ottoline|Larkspur|Muster|Beispiel|Neu\^Max|Smith\^)|%s" % NUMBER.encode(),
    re.IGNORECASE,
)


def no_patients(said: bytes, where: str) -> None:
    """None of them is in what a gateway wrote, counted or told everybody."""
    found = PATIENTS.search(said)
    assert found is None, f"{where} has {said[max(0, found.start() - 200) : found.end() + 50]!r}"


class LogSearch(logging.Handler):
    """Keeps what a line of the gateway's log should not have."""

    def __init__(self) -> None:
        super().__init__()
        self.found: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Look at the line as it would be written."""
        from gateway.aio.logs import words

        line = words(record)
        if PATIENTS.search(line.encode(errors="replace")):
            self.found.append(line)


_SEARCH: Final = LogSearch()


def pytest_configure() -> None:
    """From the first test on."""
    logging.getLogger("gateway").addHandler(_SEARCH)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown() -> None:
    """Fail the test that told something of a patient."""
    found = _SEARCH.found[:]
    _SEARCH.found.clear()
    assert not found, f"the log has a patient: {found[0]!r}"
