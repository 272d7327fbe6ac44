"""Run mutants: fork a process with all tests loaded, mutate one function, and run the tests that reach it,
fastest first.

No module is reloaded. Functions keep their identity and get new code objects, so existing references see the
mutation too.
"""

from __future__ import annotations

import gc
import mmap
import os
import pickle
import re
import resource
import signal
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any, Final

import msgspec
import pytest
from _pytest.runner import runtestprotocol
from coverage import Coverage
from hypothesis import settings

from tests.simulation.code_mutants import CodeMutant, build
from tests.simulation.reached_lines import Reach, Source, digest_of

OVERHEAD_SECONDS: Final = 0.005  # per test
TIMES_MAX: Final = 10  # a test that takes this many times its normal duration counts as endless
WATCHED: Final = 5  # approximate slowdown under line coverage
SPARE_SECONDS: Final = 0.4
WAIT_SECONDS_MAX: Final = 120  # wall-clock limit per mutant
MEMORY_MAX: Final = 3 << 30
NOTICED, BROKEN = 1, 3  # exit codes


class Tried(msgspec.Struct, frozen=True):
    """The result for one mutant."""

    key: str
    line: int
    verdict: str  # noticed, endless, survived or unreached
    seconds: float  # CPU time
    by: str = ""  # the test that killed the mutant


class Trials:
    """A pytest plugin that runs the collected tests against mutants."""

    def __init__(
        self,
        root: Path,
        paths: list[str],
        mutants: list[CodeMutant],
        *,
        reach_file: Path,
        seconds: float,
        jobs: int,
        patience: float,
    ) -> None:
        """`reach_file` caches the coverage of each test, and `seconds` limits the total time.

        `patience` is the number of seconds of tests that a mutant must survive.
        """
        self._root, self._paths, self._mutants = root, paths, mutants
        self._reach_file, self._seconds, self._jobs = reach_file, seconds, jobs
        self._patience: Final = patience
        self._source: Final = Source(root, paths)
        self._functions: dict[str, dict[tuple[str, int], list[FunctionType]]] = {}
        self._items: dict[str, pytest.Item] = {}
        self._reach: dict[str, Reach] = {}
        self._noticed: defaultdict[str, Counter[str]] = defaultdict(
            Counter
        )  # kills per test, by function or file
        self.on_tried: Callable[[Tried], None] = lambda _: None

    def pytest_configure(self) -> None:
        """Make property-based tests deterministic."""
        settings.register_profile("campaign", derandomize=True, database=None, deadline=None)
        settings.load_profile("campaign")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        """Replace the normal test loop."""
        if session.testsfailed:
            raise session.Interrupted("the tests cannot be collected")
        self._items = {item.nodeid: item for item in session.items}
        self._functions = _functions_by_file(self._root, self._paths)
        session.config._tmp_path_factory.getbasetemp()  # type: ignore[attr-defined]  # otherwise each trial recreates it
        self._measure()
        gc.collect()
        gc.freeze()
        until = time.monotonic() + self._seconds
        running: dict[int, _MutantRun] = {}
        for mutant in self._mutants:
            if time.monotonic() > until:
                break
            trial = _MutantRun(self, mutant, self._tests_for(mutant))
            running[trial.process] = trial
            if len(running) >= self._jobs:
                self._finish(running)
        while running:
            self._finish(running)
        self._reach_file.write_bytes(msgspec.json.encode(self._reach))
        return True

    def _finish(self, running: dict[int, _MutantRun]) -> None:
        process, status, usage = os.wait3(0)
        trial = running.pop(process)
        tried = trial.result(status, usage.ru_utime + usage.ru_stime)
        self.learn(trial.mutant, tried)
        for test, seconds in trial.seconds():  # more accurate than the first measurement
            self._reach[test].seconds = seconds
        self.on_tried(tried)

    def learn(self, mutant: CodeMutant, tried: Tried) -> None:
        """Record which test killed a mutant in this function and file."""
        if tried.by:
            for scope in (self._source.function_of(mutant).name, mutant.path):
                self._noticed[scope][_without_seed(tried.by)] += 1

    def _tests_for(self, mutant: CodeMutant) -> list[pytest.Item]:
        """Return the tests that reach the mutant and fit the time limit, most promising first.

        Tests that killed mutants in the same function or file rank higher; further seeds of one test rank
        lower.
        """
        function = self._source.function_of(mutant).name
        in_function, near = self._noticed[function], self._noticed[mutant.path]
        reaching = [test for test, reach in self._reach.items() if self._source.is_reached(mutant, reach)]
        reaching.sort(key=lambda test: self._reach[test].seconds)
        worth: dict[str, float] = {}
        seeds: Counter[str] = Counter()
        for test in reaching:
            name = _without_seed(test)
            noticed = (1 + 10 * in_function[name] + near[name]) / (
                10 + 10 * in_function.total() + near.total()
            )
            worth[test] = (0.02 + noticed) / 4 ** seeds[name] / (self._reach[test].seconds + OVERHEAD_SECONDS)
            seeds[name] += 1
        chosen: list[pytest.Item] = []
        seconds = 0.0
        for test in sorted(reaching, key=lambda test: -worth[test]):
            if seconds > self._patience:
                break
            seconds += self._reach[test].seconds
            chosen.append(self._items[test])
        return chosen

    # Per-test coverage

    def _measure(self) -> None:
        """Measure the coverage of new and changed tests, all of which must pass."""
        if self._reach_file.exists():
            self._reach = msgspec.json.decode(self._reach_file.read_bytes(), type=dict[str, Reach])
        digests = {path: digest_of(path) for path in {item.path for item in self._items.values()}}
        cached = {
            test: self._reach[test]
            for test, item in self._items.items()
            if test in self._reach and self._reach[test].digest == digests[item.path]
        }
        pending = [item for test, item in self._items.items() if test not in cached]
        if pending:
            print(f"simulate: measures what {len(pending)} tests reach", flush=True)
        self._reach = cached
        for number, item in enumerate(pending, 1):
            cached[item.nodeid] = self._measure_coverage(item)
            if number % 20 == 0 or number == len(pending):
                self._reach_file.write_bytes(msgspec.json.encode(cached))

    def _measure_coverage(self, item: pytest.Item) -> Reach:
        """Measure a test's coverage in a child process."""
        result = _run_in_fork(lambda: _lines_of(item, self._root, self._paths))
        if result is None:
            raise pytest.UsageError(f"{item.nodeid} fails without any mutant: run it first")
        seconds, ran = result
        return self._source.reach(seconds, item.path, ran)

    # In the mutant's process

    def run(self, mutant: CodeMutant, items: list[pytest.Item], start_times: memoryview) -> None:
        """Run the tests and exit as soon as one fails.

        Record each test's starting CPU time in `start_times`.
        """
        signal.signal(signal.SIGPROF, signal.SIG_DFL)
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(WAIT_SECONDS_MAX)
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_MAX, MEMORY_MAX))
        self._change(mutant)
        for number, item in enumerate(items):
            start_times[number] = time.process_time()
            signal.setitimer(signal.ITIMER_PROF, TIMES_MAX * self._reach[item.nodeid].seconds + SPARE_SECONDS)
            following = items[number + 1] if number + 1 < len(items) else None
            if not _passes(item, following):
                os._exit(NOTICED)

    def _change(self, mutant: CodeMutant) -> None:
        """Replace the code of the file's functions with the mutated code."""
        changed = compile(build(self._root, mutant), str(self._root / mutant.path), "exec", dont_inherit=True)
        codes = {(code.co_qualname, code.co_firstlineno): code for code in _nested_code_objects(changed)}
        for key, functions in self._functions[mutant.path].items():
            for function in functions:
                code = codes[key]
                if not code.co_freevars:  # for example, if `super()` was removed
                    code = code.replace(co_freevars=function.__code__.co_freevars)
                function.__code__ = code


class _MutantRun:
    """One mutant in a process of its own."""

    def __init__(self, trials: Trials, mutant: CodeMutant, items: list[pytest.Item]) -> None:
        self.mutant: Final = mutant
        self._items: Final = items
        # Start time of each test, or 0 if it has not started.
        self._began: Final = memoryview(mmap.mmap(-1, 8 * len(items) + 8)).cast("d")
        self.process: Final = _fork(lambda: trials.run(mutant, items, self._began))

    def result(self, status: int, seconds: float) -> Tried:
        """Return the result for a process that ended with `status` after `seconds`."""
        code = os.waitstatus_to_exitcode(status)
        verdict = {0: "survived", NOTICED: "noticed"}.get(code, "endless")
        if code == BROKEN:
            raise RuntimeError(f"{self.mutant} cannot be tried")
        if not self._items:
            verdict = "unreached"
        last = sum(start > 0 for start in self._began) - 1
        by = self._items[last].nodeid if code else ""
        return Tried(self.mutant.key, self.mutant.line, verdict, round(seconds, 2), by)

    def seconds(self) -> Iterator[tuple[str, float]]:
        """Yield the duration of each test that passed, except the last."""
        for item, (start, ended) in zip(self._items, pairwise(self._began), strict=True):
            if ended:
                yield item.nodeid, ended - start


def _fork(call: Callable[[], object]) -> int:
    """Run `call` in a child process with its output discarded, and return the process ID."""
    process = os.fork()
    if process:
        return process
    code = BROKEN
    try:
        null = os.open(os.devnull, os.O_WRONLY)
        os.dup2(null, 1)
        os.dup2(null, 2)
        call()
        code = 0
    finally:
        os._exit(code)


def _run_in_fork(call: Callable[[], object]) -> Any:
    """Run `call` in a child process and return its result, or None if it fails."""
    reading, writing = os.pipe()

    def send_result() -> None:
        with open(writing, "wb") as file:
            pickle.dump(call(), file)

    process = _fork(send_result)
    os.close(writing)
    with open(reading, "rb") as file:
        data = file.read()
    os.waitpid(process, 0)
    return pickle.loads(data) if data else None


def _passes(item: pytest.Item, following: pytest.Item | None = None) -> bool:
    return not any(report.failed for report in runtestprotocol(item, log=False, nextitem=following))


def _lines_of(item: pytest.Item, root: Path, paths: list[str]) -> tuple[float, dict[str, list[int]]] | None:
    """Return a test's approximate duration and the lines that it runs."""
    coverage = Coverage(data_file=None, config_file=False, include=[str(root / path) for path in paths])
    coverage.set_option("run:disable_warnings", ["no-data-collected"])
    start = time.process_time()
    coverage.start()
    is_passed = _passes(item)
    coverage.stop()
    seconds = (time.process_time() - start) / WATCHED
    data = coverage.get_data()
    ran = {path: sorted(data.lines(str(root / path)) or ()) for path in paths}
    return (seconds, {path: lines for path, lines in ran.items() if lines}) if is_passed else None


def _functions_by_file(
    root: Path, paths: Iterable[str]
) -> dict[str, dict[tuple[str, int], list[FunctionType]]]:
    """Return all live function objects by file, name and line."""
    functions: dict[str, dict[tuple[str, int], list[FunctionType]]] = {path: {} for path in paths}
    by_name = {str(root / path): path for path in paths}
    gc.unfreeze()
    for obj in gc.get_objects():
        if isinstance(obj, FunctionType) and (path := by_name.get(obj.__code__.co_filename)):
            key = obj.__code__.co_qualname, obj.__code__.co_firstlineno
            functions[path].setdefault(key, []).append(obj)
    return functions


def _nested_code_objects(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested_code_objects(constant)


def _without_seed(test: str) -> str:
    return re.sub(r"\d+\]$", "", test)
