"""The public modules export the pinned names lazily, and the examples and docs need no others."""

import ast
import pydoc
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from types import FunctionType

import pytest

from tests.support.source_files import ROOT, python_files, text_of

KINDS = ("driver", "uplink", "feature")
PINNED = Path(__file__).with_name("exports.txt").read_text().split()
PUBLIC_IMPORT = re.compile(r"(?:from|import) gateway\.kit(?:\.| import )(?:driver|uplink|feature)\b")


@pytest.mark.parametrize("kind", KINDS)
def test_exports_are_pinned(kind):
    """Names may be added to exports.txt, but a released name must stay."""
    exported = [f"{kind}.{name}" for name in import_module(f"gateway.kit.{kind}").__all__]
    assert exported == [name for name in PINNED if name.startswith(f"{kind}.")]


@pytest.mark.parametrize("kind", KINDS)
def test_module_exports_what_type_checkers_see(kind):
    module, stub = import_module(f"gateway.kit.{kind}"), {}
    exec((ROOT / f"gateway/kit/{kind}.pyi").read_text(), stub)
    assert sorted(stub["__all__"]) == module.__all__ == dir(module)
    assert [name for name in module.__all__ if getattr(module, name) is not stub[name]] == []


@pytest.mark.parametrize("kind", KINDS)
def test_exports_have_the_names_of_their_definitions(kind):
    """Shipped code and the manual use the same name, so that a search finds every use."""
    stub = ast.parse((ROOT / f"gateway/kit/{kind}.pyi").read_text())
    assert [ast.unparse(node) for node in ast.walk(stub) if isinstance(node, ast.alias) and node.asname] == []
    module = import_module(f"gateway.kit.{kind}")
    for name in module.__all__:
        exported = getattr(module, name)
        if isinstance(exported, type | FunctionType) and exported.__module__.startswith("gateway."):
            assert exported.__name__ == name


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_help_works_for_every_exported_class(kind):
    module = import_module(f"gateway.kit.{kind}")
    for name in module.__all__:
        if isinstance(exported := getattr(module, name), type):
            assert exported.__name__ in pydoc.render_doc(exported)


def test_unknown_name_is_an_import_error():
    with pytest.raises(ImportError, match=r"'Poling' from 'gateway\.kit\.driver'"):
        from gateway.kit.driver import Poling  # noqa: F401


def test_only_the_names_in_use_are_imported():
    program = """
import sys
import gateway.core.feature, gateway.core.quality
before = set(sys.modules)
from gateway.kit import driver, uplink
from gateway.kit.feature import Feature, quality
print([name for name in set(sys.modules) - before if name.startswith("gateway")])
"""
    loaded = ast.literal_eval(subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True))
    assert set(loaded) == {"gateway.kit", *(f"gateway.kit.{name}" for name in (*KINDS, "lazy_exports"))}


@pytest.mark.slow
def test_gateway_does_not_import_the_public_modules():
    """They would hide an import from the layer tests."""
    sources = [
        path for path in python_files("gateway", "drivers", "firmware_bridge") if not is_kit_only(path)
    ]
    assert [path for path in sources if PUBLIC_IMPORT.search(text_of(path) or "")] == []


def is_kit_only(path):
    return any((ROOT / path).is_relative_to(ROOT / "drivers" / kind) for kind in ("iec61850", "mbus", "slmp"))


def private_imports(source):
    """Return the names that a module imports from `gateway` without going through `gateway.kit.driver`."""
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [f"{node.module}.{alias.name}" for alias in node.names]
    return [name for name in names if re.match(r"gateway\b(?!\.kit\.driver\b)", name)]


def test_kit_only_drivers_import_only_the_public_module():
    """They show that the kit is enough for a complete driver. Export what it lacks."""
    sources = filter(is_kit_only, python_files("drivers"))
    assert [(path, name) for path in sources for name in private_imports(text_of(path))] == []


def test_private_imports_are_found():
    source = "from gateway.kit import driver, polling\ndef f():\n    import gateway.core.batch"
    assert private_imports(source) == ["gateway.kit.polling", "gateway.core.batch"]


def test_examples_and_development_docs_import_only_the_public_modules():
    paths = [
        *python_files("examples"),
        *ROOT.glob("docs/development/*.md"),
        ROOT / "tests/support/uplink_package.py",
    ]
    pattern = re.compile(r"(?:^ *|`)((?:from|import) (?:gateway|drivers)\b.*)", re.MULTILINE)
    imports = [(path, line) for path in paths for line in pattern.findall(path.read_text())]
    assert imports
    others = [(path, line) for path, line in imports if not line.startswith("from gateway.kit.functions ")]
    assert [(path, line) for path, line in others if not PUBLIC_IMPORT.match(line)] == []


@pytest.mark.parametrize(
    ("kind", "page", "others"),
    [
        ("driver", "drivers", "Adapter Cable OutputTag WriteTracker"),
        ("driver", "events", ""),
        ("driver", "polling", "CancelledError ValueError"),
        ("uplink", "uplinks", "Dialect Ledger LossRegister Outbox RejectedCounts Rig StoredCount Suspects"),
        ("feature", "features", "CancelledError"),
    ],
)
def test_classes_in_a_guide_are_exported(kind, page, others):
    """`others` are built-in, belong to a test suite, or explain the gateway's internals."""
    named = set(re.findall(r"`([A-Z][a-z]\w+)[`.(]", (ROOT / f"docs/development/{page}.md").read_text()))
    assert named - {"None", *others.split(), *import_module(f"gateway.kit.{kind}").__all__} == set()
