"""Decides from a test's marks which tier it is in, and fails a test that needs more than its tier has."""

from __future__ import annotations

import enum
import os
import re
import subprocess
from collections.abc import Generator
from pathlib import Path
from typing import Any, Final

import pytest


class Tier(enum.IntEnum):
    """A group of tests. Each tier may use everything that the lower ones may."""

    BASIC = 1  # Python and the packages in .venv
    INTEGRATION = 2  # also root, system packages, Node.js and ../shared
    LONG = 3  # also Java, Go, Rust and emulators


INTEGRATION_MARKS: Final = ("integration", "interop", "kills", "slow")
_INTEGRATION_MARK: Final = re.compile(rf"pytest\.mark\.({'|'.join(INTEGRATION_MARKS)})\b")
_MODULE_MARKS: Final = re.compile(r"(?m)^pytestmark = (?:\[\n(?: .*\n)*)?.*")
_TOOLCHAINS: Final = re.compile(r"java|javac|mvn|go|cargo|rustc|qemu-.*|arm-none-eabi-.*")
_SYSTEM_PROGRAMS: Final = re.compile(r"node|npm|gcc|cc|g\+\+|ip|openssl|curl|rsync|tshark|mosquitto.*")
_ADVICE: Final = {
    Tier.INTEGRATION: "`script/test` does not install it: mark the test `interop` or `integration`",
    Tier.LONG: "only `script/test all` installs it: mark the test `long`",
}
_running: Final[list[Tier]] = []  # the tier of the running test; empty for rigs that run outside pytest


def tier_of(item: pytest.Item) -> Tier:
    """Return the tier that the test's marks put it in."""
    return _tier_of_marks({mark.name for mark in item.iter_markers()})


def _tier_of_marks(marks: set[str]) -> Tier:
    if "long" in marks:
        return Tier.LONG
    return Tier.BASIC if marks.isdisjoint(INTEGRATION_MARKS) else Tier.INTEGRATION


def require_tier(needed: Tier, subject: str) -> None:
    """Fail the running test if it is in a lower tier than `subject` needs, even if that is installed."""
    if _running and _running[-1] < needed:
        pytest.fail(f"this test needs {subject}, but {_ADVICE[needed]}", pytrace=False)


def tier_of_program(name: str) -> Tier:
    """Return the tier of a program that tests may start without `tests.support.peers.require`."""
    if _TOOLCHAINS.fullmatch(name):
        return Tier.LONG
    return Tier.INTEGRATION if _SYSTEM_PROGRAMS.fullmatch(name) else Tier.BASIC


def selected_tiers(config: pytest.Config) -> set[Tier]:
    """Return the tiers that the command line asks for. The more it names, the more tiers apply."""
    if names := config.getoption("--tier"):
        return {Tier[name.upper()] for name in names}
    if config.getoption("--long") or any("::" in name for name in config.args):
        return set(Tier)
    if config.args_source is config.ArgsSource.ARGS or config.getoption("-m") or config.getoption("--fuzz"):
        return {Tier.BASIC, Tier.INTEGRATION}
    return {Tier.BASIC}


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--tier` and `--long` options."""
    names = [tier.name.lower() for tier in Tier]
    parser.addoption("--tier", action="append", choices=names, help="only this tier; may be repeated")
    parser.addoption("--long", action="store_true", help="all tiers")


def pytest_configure(config: pytest.Config) -> None:
    """Check the tier whenever a test starts a program."""
    start = subprocess.Popen.__init__

    def checked_start(process: Any, args: Any, *more: Any, **options: Any) -> None:
        name = Path(os.fsdecode(args[0] if isinstance(args, list | tuple) else args)).name
        require_tier(tier_of_program(name), f"the program {name}")
        start(process, args, *more, **options)

    patch = pytest.MonkeyPatch()
    patch.setattr(subprocess.Popen, "__init__", checked_start)
    config.add_cleanup(patch.undo)


def importing_tiers(source: str) -> set[Tier]:
    """Return the tiers that import a test file with this text, because it may have tests for them."""
    if not _INTEGRATION_MARK.search(source):
        return {Tier.BASIC, Tier.LONG}
    if any(_INTEGRATION_MARK.search(marks) for marks in _MODULE_MARKS.findall(source)):
        return {Tier.INTEGRATION, Tier.LONG}
    return set(Tier)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Spare each worker the import of the many files that have no test for its tier."""
    if collection_path.name.startswith("test_") and collection_path.suffix == ".py":
        return selected_tiers(config).isdisjoint(importing_tiers(collection_path.read_text())) or None
    return None


@pytest.hookimpl(tryfirst=True)  # before `-m` reads the marks
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the tests in tests/simulation, and deselect the tests of other tiers."""
    for item in items:
        if item.nodeid.startswith("tests/simulation/"):
            item.add_marker(pytest.mark.simulation)
    tiers = {item: tier_of(item) for item in items}
    # One of CI's two tiers imports each file, so this check finds every test that CI would not run.
    for path, tier in {(item.path, tiers[item]) for item in items}:
        if tier not in importing_tiers(path.read_text()):
            raise pytest.UsageError(
                f"{path}: the {tier.name.lower()} tier has tests in this file, but would not import it: "
                "write their marks in the file itself, and unconditionally in `pytestmark`"
            )
    selected = selected_tiers(config)
    config.hook.pytest_deselected(items=[item for item in items if tiers[item] not in selected])
    items[:] = [item for item in items if tiers[item] in selected]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Note what a test and its fixtures may use. The mark `slow` allows nothing more."""
    _running.append(_tier_of_marks({mark.name for mark in item.iter_markers()} - {"slow"}))
    try:
        return (yield)
    finally:
        _running.pop()
