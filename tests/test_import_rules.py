"""The import rules. The layers are import-linter's contracts in pyproject.toml; the rest is checked here."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections import defaultdict
from graphlib import CycleError, TopologicalSorter
from importlib import import_module
from pathlib import Path

import grimp
import pytest

from gateway.shipped_features import SHIPPED_FEATURES
from tests.support.source_files import module_name, python_files

ROOT = Path(__file__).resolve().parent.parent
RECURSIVE = "drivers.fhir.validation"  # resources contain resources, so its checks call each other
FOLDER_CYCLES = {
    "drivers.can": "bus canopen j1939 signals",
    "drivers.dicom": "worklist",
    "drivers.fhir": "definitions fhirpath packages rest results server updates validation xml",
    "drivers.opcua": "events history nodes subscriptions",
    "gateway": "cluster features",  # single features are in order: see the layers
    "gateway.cluster": "storage",
    "gateway.cluster.storage": "objects sites",
    "gateway.features.alarms": "notifications",
}


@pytest.fixture(scope="module")
def graph() -> grimp.ImportGraph:
    """The graph of all imports, including those inside functions and under TYPE_CHECKING."""
    return grimp.build_graph("gateway", "drivers", "firmware_bridge", cache_dir=None)


@pytest.fixture(scope="module")
def run_time_graph() -> grimp.ImportGraph:
    """The graph without imports under TYPE_CHECKING. The layers keep their cycles within one package."""
    return grimp.build_graph(
        "gateway", "drivers", "firmware_bridge", cache_dir=None, exclude_type_checking_imports=True
    )


def is_in(module: str, package: str) -> bool:
    return f"{module}.".startswith(f"{package}.")


def feature_of(module: str) -> str | None:
    return next((package.rpartition(".")[2] for package in SHIPPED_FEATURES if is_in(module, package)), None)


@pytest.mark.integration
def test_import_linter_contracts_hold() -> None:
    done = subprocess.run(
        [
            sys.executable,
            "-c",
            "from importlinter.cli import lint_imports_command as main; main()",
            "--no-cache",
        ],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"Contracts: [1-9]\d* kept, 0 broken", done.stdout), done.stdout


def test_no_import_cycles(run_time_graph: grimp.ImportGraph) -> None:
    imports = {
        module: {
            imported
            for imported in run_time_graph.find_modules_directly_imported_by(module)
            if not (is_in(module, RECURSIVE) and is_in(imported, RECURSIVE))
        }
        for module in run_time_graph.modules
    }
    try:
        TopologicalSorter(imports).prepare()
    except CycleError as error:
        pytest.fail(" imports ".join(reversed(error.args[1])))


def test_each_feature_requires_exactly_the_features_that_it_imports(graph: grimp.ImportGraph) -> None:
    imported, required = {}, {}
    for package in SHIPPED_FEATURES:
        modules = {package, *graph.find_descendants(package)}
        targets = set().union(*map(graph.find_modules_directly_imported_by, modules))
        imported[package] = set(map(feature_of, targets - modules)) - {None}
        required[package] = set(import_module(f"{package}.feature").FEATURE.requires)
    assert imported == required


def test_every_feature_package_is_listed(graph: grimp.ImportGraph) -> None:
    assert graph.find_children("gateway.features") <= set(SHIPPED_FEATURES)


def test_only_features_import_features(graph: grimp.ImportGraph) -> None:
    violations = [
        f"{importer} imports {module}"
        for module in filter(feature_of, graph.modules)
        for importer in graph.find_modules_that_directly_import(module)
        if feature_of(importer) is None
    ]
    assert sorted(violations) == []


def test_drivers_do_not_import_each_other(graph: grimp.ImportGraph) -> None:
    imports = graph.find_matching_direct_imports("drivers.** -> drivers.**")
    assert imports
    pairs = {(edge["importer"].split(".")[1], edge["imported"].split(".")[1]) for edge in imports}
    # DICOMweb is a second transport for the same objects, with the same index and child process.
    assert {pair for pair in pairs if pair[1] not in {pair[0], "kinds"}} == {("dicomweb", "dicom")}


def test_no_string_hides_the_import_of_a_feature(graph: grimp.ImportGraph) -> None:
    """`import_module("…")` and `python -m …` are invisible to the graph."""
    lists = {ROOT / "gateway/shipped_features.py"}
    quoted = re.compile(r"""["'](gateway\.(?:features|cluster|fleet)\.[\w.]+)""")
    violations = []
    for path in {*ROOT.glob("gateway/**/*.py"), *ROOT.glob("drivers/**/*.py")} - lists:
        if feature_of(".".join(path.relative_to(ROOT).parts)) is None:
            named = filter(feature_of, set(quoted.findall(path.read_text())) & graph.modules)
            violations += [f"{path.relative_to(ROOT)} names {module}" for module in named]
    assert sorted(violations) == []


def test_core_imports_config_only_for_the_type_checker(graph: grimp.ImportGraph) -> None:
    violations = []
    for edge in graph.find_matching_direct_imports("gateway.core.** -> gateway.config.**"):
        path = ROOT / f"{edge['importer'].replace('.', '/')}.py"
        guarded = [
            range(node.lineno, node.body[-1].end_lineno + 1)
            for node in ast.parse(path.read_text()).body
            if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
        ]
        numbers = [detail["line_number"] for detail in graph.get_import_details(**edge)]
        violations += [
            f"{path}:{number}" for number in numbers if not any(number in lines for lines in guarded)
        ]
    assert violations == []


def folders_in_cycles(graph: grimp.ImportGraph) -> set[str]:
    """Return the packages that a chain of imports leaves and enters again, through their siblings."""
    siblings = defaultdict(set)
    for importer in graph.modules:
        for imported in graph.find_modules_directly_imported_by(importer):
            ends = [*importer.split("."), "__init__"], [*imported.split("."), "__init__"]
            if depth := next((n for n, pair in enumerate(zip(*ends, strict=False)) if pair[0] != pair[1]), 0):
                source, target = (".".join(end[: depth + 1]) for end in ends)
                siblings[source].add(target)

    def reaches_itself(package: str) -> bool:
        reached, latest = set(), {package}
        while latest := set().union(*(siblings[name] for name in latest)) - reached:
            reached |= latest
        return package in reached

    return set(filter(reaches_itself, {module.rpartition(".")[0] for module in graph.modules}))


def test_no_new_cycles_between_folders(run_time_graph: grimp.ImportGraph) -> None:
    known = {f"{parent}.{name}" for parent, names in FOLDER_CYCLES.items() for name in names.split()}
    assert folders_in_cycles(run_time_graph) == known


def test_git_ignores_no_module(graph: grimp.ImportGraph) -> None:
    """Such a module would work in this checkout, and be missing from every other and from the wheel."""
    assert (
        graph.modules - set(map(module_name, python_files("gateway", "drivers", "firmware_bridge"))) == set()
    )
