"""Options that set the number of examples of property tests.

`pytest --fuzz N` runs only the property tests, with N examples each. `script/torture --fuzz N` uses it.

`--examples-max N` runs all tests, with at most N examples per property. Hypothesis then does not search the
project's source for constants to try.

Every Hypothesis test is included automatically.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import is_hypothesis_test, settings
from hypothesis.internal.conjecture import providers

_SETTINGS = "_hypothesis_internal_use_settings"  # read by @given; there is no public way to set it


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--fuzz` and `--examples-max` options."""
    parser.addoption("--fuzz", type=int, default=0, metavar="N", help="only properties, N examples each")
    parser.addoption("--examples-max", type=int, default=0, metavar="N", help="at most N examples a property")


def pytest_configure(config: pytest.Config) -> None:
    """Skip the search for constants in a short run.

    Parsing all modules and filtering their constants costs each pytest process about 10 s of CPU, and a few
    examples draw almost none of them. Hypothesis has no public setting for it.
    """
    if config.getoption("--examples-max") and not config.getoption("--fuzz"):
        patch = pytest.MonkeyPatch()
        patch.setattr(providers, "is_local_module_file", lambda _path: False)
        config.add_cleanup(patch.undo)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Set the number of examples of the property tests. With `--fuzz`, deselect all other tests."""
    examples, examples_max = config.getoption("--fuzz"), config.getoption("--examples-max")
    if not examples and not examples_max:
        return
    properties = [item for item in items if is_hypothesis_test(getattr(item, "obj", None))]
    for item in properties:
        _set_examples(item, lambda now: examples or min(now, examples_max))
    if examples:
        config.hook.pytest_deselected(items=[item for item in items if item not in set(properties)])
        items[:] = properties


def _set_examples(item: Any, examples: Callable[[int], int]) -> None:
    test = getattr(item.obj, "__func__", item.obj)
    for holder, name in ((test, _SETTINGS), (item.cls, "settings")):  # function or state machine
        now = getattr(holder, name, None)
        if isinstance(now, settings):
            setattr(holder, name, settings(now, max_examples=examples(now.max_examples), deadline=None))
            return
    raise pytest.UsageError(
        f"{item.nodeid}: this hypothesis keeps its settings elsewhere: see tests/support/fuzz.py"
    )
