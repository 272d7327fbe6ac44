"""Gates decide the exit code, and only complete, valid results reach the performance page."""

import re

import pytest

from bench import page, run
from bench.catalogue import rows
from bench.goals import GOALS
from bench.harness.rig import RigError
from bench.harness.rows import Figures
from bench.operation import regressions, site_comparison
from bench.results_file import Results, load_results

RELEASE = "previous release"
UNCHANGED = {goal.key: 1.0 for goal in GOALS if goal.row == RELEASE}


@pytest.fixture
def bench(tmp_path, monkeypatch):
    """Run the command with the given functions as its rows."""
    Results(machine="here").save(tmp_path / "saved.json")
    monkeypatch.setattr(run, "compile_programs", lambda _folder: None)

    def main(functions, *arguments):
        monkeypatch.setattr(run, "rows", lambda *_: functions)
        return run.main(["--resume", str(tmp_path / "saved.json"), *arguments])

    return main


@pytest.mark.parametrize(
    ("extra", "code"),
    [
        (UNCHANGED, 0),
        (UNCHANGED | {"all change, CPU x": 1.02, "all change, rate x": 2.0}, 0),
        (UNCHANGED | {"all change, CPU x": 1.15}, 1),
        (UNCHANGED | {"all change, rate x": 0.85}, 1),
        (UNCHANGED | {"tag topics, rate x": 0.5}, 1),
        (UNCHANGED | {"one in flight, rate x": 0.5}, 1),
        (UNCHANGED | {"every second, memory x": 1.05}, 1),
        ({}, 1),
    ],
)
def test_gate_fails_on_a_regression_or_a_missing_figure(bench, extra, code):
    functions = {RELEASE: lambda: Figures(row=RELEASE, extra=extra)}
    assert bench(functions) == 0
    assert bench(functions, "--gate", "--only", RELEASE) == code


@pytest.mark.parametrize("fault", ["wrong", "missing", "bad", "duplicates"])
def test_faulty_values_count_against_this_version(tmp_path, monkeypatch, fault):
    measured = dict.fromkeys([*regressions.METRICS.values(), fault], 1)
    figures = Figures(row="", extra={"start s": 1}, **measured)
    monkeypatch.setattr(regressions, "unpack_release", lambda *_: tmp_path)
    monkeypatch.setattr(regressions, "_measure", lambda *_: {tmp_path: figures, regressions.ROOT: figures})
    assert regressions.compare_releases(None, tmp_path, run.QUICK, "HEAD").wrong


def test_failed_row_fails_the_run_and_is_the_only_one_repeated(bench, tmp_path):
    assert bench({"a": lambda: 1 / 0, "b": lambda: Figures(row="b")}) == 1
    assert list(load_results(tmp_path / "saved.json").rows) == ["b"]
    assert bench({"a": lambda: Figures(row="a"), "b": lambda: 1 / 0}) == 0


def test_goals_and_sets_name_existing_rows(tmp_path):
    named = {name for goal in GOALS for name in (goal.row, goal.per) if name}
    assert named | dict(run.HEADLINE + run.GATE).keys() <= rows(None, tmp_path, run.QUICK, "HEAD").keys()


def summarise_site(row, wrong=0):
    """Return three rounds of 100 messages/s on a machine whose speed varies, with 1 % for compaction."""

    def program(percent):
        extra = {"p99 ms": 7, "message bytes": 100, "console wake-ups": 1}
        cpu = {"cpu_percent": percent, "cpu_us_per_message": percent * 100}
        return Figures(row=row, messages_per_s=100, rss_mb=2, extra=extra, **cpu)

    percents = [(1, 1, 10), (2, 2, 5), (7, 4, 20)]
    rounds = [dict(zip(site_comparison.PROGRAMS, map(program, each), strict=True)) for each in percents]
    rounds[0]["site"].wrong = wrong
    return site_comparison.summarise(row, rounds, compaction=0.01)


@pytest.fixture
def results():
    keys = [key for _, *pair in page.HISTORY for key in pair] + ["backlog k/s"]
    keys += [key for line in page.OPERATIONS for key in line[2::3]] + ["p99 ms", "rss_mb", "cpu_percent"]
    parts = (*page.PARTS, page.ALL, page.THE_PLANT)
    keys += [f"{part} {key}" for part in parts for key in ("mb", "start s", "percent")]
    rates = {"device all": (9e6, 1_234_567, 1.0), "floor": (2e6,)}
    rounds = {
        name: [
            Figures(row=name, points_per_s=n, extra=dict.fromkeys(keys, 2.0)) for n in rates.get(name, [1e5])
        ]
        for name, _ in run.HEADLINE
    }
    rounds |= {row: [summarise_site(row)] for row in site_comparison.ROWS}
    return Results(machine="an abacus", rounds=rounds)


@pytest.fixture
def readme(tmp_path):
    (copy := tmp_path / "README.md").write_text(page.README.read_text())
    return copy


def test_default_site_alone_keeps_the_other_tables(results, tmp_path, readme):
    (copy := tmp_path / "page.md").write_text(page.PAGE.read_text())
    results.rounds = {name: results.rounds[name] for name, _ in run.DEFAULT_SITE}
    page.write_tables(results, copy, readme)
    site, others = copy.read_text().split("## Throughput")
    ratios = f"2.00 {page.TIMES} (1.50 to 2.00)", f"0.40 {page.TIMES} (0.20 to 0.60)"
    assert "% of a core | 3 | 2 | {} | 10 | {} |".format(*ratios) in site
    assert "µs | 300 | 200 | {} | 1,000 | {} |".format(*ratios) in site
    assert others == page.PAGE.read_text().split("## Throughput")[1]
    assert "20 to 60 % of what Telegraf needs | 2 MB | 7 ms |" in readme.read_text()


def test_tables_are_written_from_saved_results_and_the_prose_stays(results, tmp_path, readme):
    copy, blocks = (
        tmp_path / "page.md",
        re.compile(r"(<!-- generated: \w+ -->\n).*?(<!-- end -->)", re.DOTALL),
    )
    copy.write_text(prose := blocks.sub(r"\1STALE\n\2", page.PAGE.read_text()))
    results.save(tmp_path / "saved.json")
    page.write_tables(load_results(tmp_path / "saved.json"), copy, readme)
    text = copy.read_text()
    assert f"delivered | 1,230,000 | 2,000,000 | 0.62 {page.TIMES} | 100,000 | 12.35 {page.TIMES} |" in text
    assert "STALE" not in text
    assert blocks.sub(r"\1STALE\n\2", text) == prose


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (lambda results: setattr(results, "caveat", "--quick"), "cannot be published"),
        (lambda results: results.failed.update(floor="crashed"), "of the row 'floor'"),
        (lambda results: results.rounds["costs"][0].extra.pop("MQTT mb"), "'MQTT mb'"),
        (lambda results: setattr(results.rounds["device all"][0], "wrong", 1), "wrong values"),
        (lambda results: results.rounds.update({"default site 3k": [summarise_site("", 1)]}), "wrong values"),
    ],
)
def test_invalid_results_leave_the_page_unchanged(results, tmp_path, readme, spoil, message):
    (copy := tmp_path / "page.md").write_text(page.PAGE.read_text())
    spoil(results)
    with pytest.raises(RigError, match=message):
        page.write_tables(results, copy, readme)
    assert copy.read_text() == page.PAGE.read_text()
