"""Pure packages are pure, and nothing knows where it is run. Import rules: `test_import_rules`."""

from __future__ import annotations

import ast
import json
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.source_files import ROOT, files_with, module_name, project_files, python_files, text_of, tree_of

RUNTIME = ("gateway", "drivers", "firmware_bridge")

PURE_ROOMS = (
    "gateway/core",
    "gateway/pipeline/translate",
    "gateway/cluster/consensus",
    "gateway/cluster/replication",
)  # and every wire/
THIRD_PARTY_FOR_PURE = ("msgspec",)
NEVER_LOADED_BY_PURE = frozenset(
    "asyncio concurrent multiprocessing random secrets select selectors signal socket socketserver ssl "
    "subprocess tempfile threading uvloop".split()
)
# The interpreter itself loads some of these before any of our code, so only the source can tell.
NEVER_IMPORTED_BY_PURE = NEVER_LOADED_BY_PURE | frozenset(
    "ctypes getpass glob http logging os pathlib platform shutil sqlite3 sys time urllib uuid".split()
)
NEVER_CALLED_BY_PURE = frozenset({"open", "print", "input", "breakpoint", "exec", "eval", "__import__"})
# What is evaluated there is a tree of which every node was checked: see docs/development/translation.md
MAY_CALL = {"gateway/pipeline/translate/expression.py": frozenset({"eval"})}
MAY_IMPORT = {
    "drivers/opcua/wire/values.py": frozenset({"uuid"}),  # for its class
    "gateway/core/document_transport.py": frozenset({"pathlib"}),  # for an annotation
    "gateway/core/driver.py": frozenset({"pathlib"}),  # as above
    "gateway/core/plugin.py": frozenset({"pathlib"}),  # as above
}
CLOCK_CALLS = frozenset({"now", "utcnow", "today"})  # of datetime

# What the process may learn from its environment: systemd's words and the terminal's. Nothing else.
ENVIRONMENT = frozenset(
    "CREDENTIALS_DIRECTORY INVOCATION_ID JOURNAL_STREAM LISTEN_FDS LISTEN_PID LOGS_DIRECTORY NOTIFY_SOCKET "
    "RUNTIME_DIRECTORY STATE_DIRECTORY WATCHDOG_PID WATCHDOG_USEC "
    "EDGE_GATEWAY_FORMATS GATEWAY_RESTORE_PASSPHRASE_FD SUDO_USER "
    "COLUMNS LINES NO_COLOR TERM PATH PYTHONPATH HOME XDG_RUNTIME_DIR XDG_STATE_HOME TMPDIR".split()
)

IGNORE = "# type: " + "ignore"


def is_pure(path: Path) -> bool:
    relative = path.relative_to(ROOT)
    return relative.as_posix().startswith(tuple(f"{room}/" for room in PURE_ROOMS)) or (
        relative.parts[0] in RUNTIME and "wire" in relative.parts[:-1]
    )


def pure_files() -> list[Path]:
    return [path for path in python_files(*RUNTIME) if is_pure(path)]


@cache
def imports_of(path: Path) -> tuple[tuple[int, str], ...]:
    """(line, absolute module name) of every import, at module level or not, also through import_module."""
    return tuple(_imports_of(path))


def _statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield all nested statements. Skipping expressions makes this several times faster than `ast.walk`."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, field, ()):
            yield child
            yield from _statements(child)


def _imports_of(path: Path) -> Iterator[tuple[int, str]]:
    package = module_name(path).split(".")[: None if path.name == "__init__.py" else -1]
    tree = tree_of(path)
    may_call_import = files_with(["import_module", "__import__"], [path])
    for node in ast.walk(tree) if may_call_import else _statements(tree):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) - node.level + 1] if node.level else []
            module = ".".join([*base, *([node.module] if node.module else [])])
            yield node.lineno, module
            yield from ((node.lineno, f"{module}.{alias.name}") for alias in node.names)
        elif isinstance(node, ast.Call) and node.args and isinstance(node.args[0], ast.Constant):
            name = node.func.attr if isinstance(node.func, ast.Attribute) else getattr(node.func, "id", "")
            if name in {"import_module", "__import__"}:
                yield node.lineno, str(node.args[0].value)


def at(path: Path, line: int) -> str:
    return f"{path.relative_to(ROOT)}:{line}"


def lines_with(pattern: re.Pattern[str], paths: Iterable[Path]) -> list[str]:
    return [
        f"{at(path, number)}: {line.strip()[:100]}"
        for path in paths
        for number, line in enumerate((text_of(path) or "").splitlines(), 1)
        if pattern.search(line)
    ]


FRESH = """
import importlib, json, os, sys
names, third_party = json.load(sys.stdin)
for name in third_party:
    importlib.import_module(name)
before = set(sys.modules)
for name in names:  # a fork of an interpreter that loaded nothing of ours is as fresh as a new one
    sys.stdout.flush()
    child = os.fork()
    if child == 0:
        try:
            importlib.import_module(name)
        except BaseException as error:
            print(json.dumps([name, [], repr(error)]), flush=True)
        else:
            print(json.dumps([name, sorted(set(sys.modules) - before), ""]), flush=True)
        os._exit(0)
    os.waitpid(child, 0)
"""


@pytest.mark.long
def test_a_pure_room_loads_nothing_impure() -> None:
    names = [module_name(path) for path in pure_files()]
    assert len(names) > 8
    done = subprocess.run(
        [sys.executable, "-c", FRESH],
        input=json.dumps([names, THIRD_PARTY_FOR_PURE]),
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    loaded = {name: (modules, error) for name, modules, error in map(json.loads, done.stdout.splitlines())}
    assert sorted(loaded) == sorted(names)
    pure = {module_name(path) for path in pure_files()}
    faults = []
    for name, (modules, error) in loaded.items():
        if error:
            faults.append(f"{name} cannot be imported alone: {error}")
        roots = {module.partition(".")[0] for module in modules}
        faults += [f"{name} loads {root}" for root in sorted(roots & NEVER_LOADED_BY_PURE)]
        for module in modules:
            root = module.partition(".")[0]
            if root in RUNTIME and module not in pure and not any(p.startswith(f"{module}.") for p in pure):
                faults.append(f"{name} loads {module}, which is no pure room")
    assert not faults, "\n".join(faults)


def test_a_pure_room_imports_and_calls_nothing_impure() -> None:
    suspect_call = re.compile(rf"(?:{'|'.join(NEVER_CALLED_BY_PURE | CLOCK_CALLS)})\(")
    faults = []
    for path in pure_files():
        faults += [
            f"{at(path, line)} imports {name}"
            for line, name in imports_of(path)
            if name.partition(".")[0]
            in NEVER_IMPORTED_BY_PURE - MAY_IMPORT.get(at(path, 0).partition(":")[0], frozenset())
        ]
        if not suspect_call.search(text_of(path) or ""):
            continue
        for node in ast.walk(tree_of(path)):
            if not isinstance(node, ast.Call):
                continue
            if isinstance(node.func, ast.Name) and node.func.id in NEVER_CALLED_BY_PURE - MAY_CALL.get(
                at(path, 0).partition(":")[0], frozenset()
            ):
                faults.append(f"{at(path, node.lineno)} calls {node.func.id}()")
            if isinstance(node.func, ast.Attribute) and node.func.attr in CLOCK_CALLS:
                faults.append(
                    f"{at(path, node.lineno)} calls .{node.func.attr}(): time comes in as an argument"
                )
    assert not faults, "\n".join(faults)


def test_every_init_above_pure_code_has_only_a_docstring() -> None:
    above = {
        parent / "__init__.py" for path in pure_files() for parent in path.parents if ROOT in parent.parents
    }
    assert {ROOT / "gateway/__init__.py", ROOT / "drivers/__init__.py"} <= above
    above.remove(ROOT / "gateway/__init__.py")  # it installs the old import paths
    assert [at(path, 1) for path in sorted(above) if len(tree_of(path).body) != 1] == []


def test_what_people_run_by_hand_is_not_part_of_a_running_driver() -> None:
    """`tools` may import what the gateway's commands do, which a driver may not."""
    faults = [
        f"{at(path, line)} imports {name}"
        for path in python_files("drivers")
        for line, name in imports_of(path)
        if re.match(r"drivers\.\w+\.tools\b", name)
        and path.name != "plugin.py"
        and path.relative_to(ROOT).parts[2] != "tools"
    ]
    assert not faults, "\n".join(faults)


WORDS = frozenset({"can", "folder"})
"""Drivers whose names are words of every day."""

SPELLED = {"iec104": r"60870-5-104"}
"""What people call a protocol besides the name of its folder."""


def test_nothing_in_the_gateway_names_the_protocol_of_a_driver() -> None:
    """Also in texts and comments: what is said of one protocol belongs into its folder."""
    kinds = sorted({path.parent.name for path in ROOT.glob("drivers/*/plugin.py")} - WORDS)
    assert len(kinds) > 3
    names = [re.sub(r"(?<=[a-z])(?=\d)", r"[\\W_]{0,2}", kind) for kind in kinds]  # iec104, IEC 104, iec_104
    names[kinds.index("s7")] = r"(?<![a-z])s7(?!04)"  # neither a serial port's CS7 nor ruff's rule S704
    pattern = re.compile("|".join([*names, *SPELLED.values()]), re.IGNORECASE)
    assert lines_with(pattern, python_files("gateway")) == []


COMPILED = """
import sys
from pathlib import Path
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.config.load import load
compile_site(load(Path(sys.argv[1]), kinds()))
print(*{name.split(".")[1] for name in sys.modules if name.startswith("drivers.") and name.count(".") > 1})
"""


def test_a_site_loads_only_the_drivers_that_it_names() -> None:
    done = subprocess.run(
        [sys.executable, "-c", COMPILED, "configs/demo"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.split() == ["modbus"]


def test_the_runtime_never_imports_what_measures_or_tests_it() -> None:
    forbidden = {"bench", "tests", "pytest", "hypothesis", "unittest"}
    faults = [
        f"{at(path, line)} imports {name}"
        for path in files_with(forbidden, python_files(*RUNTIME))
        for line, name in imports_of(path)
        if name.partition(".")[0] in forbidden
    ]
    assert not faults, "\n".join(faults)


def test_the_runtime_cannot_know_that_it_is_measured() -> None:
    assert lines_with(re.compile("bench", re.IGNORECASE), python_files(*RUNTIME)) == []
    faults = []
    for path in files_with(["environ", "getenv"], python_files(*RUNTIME)):
        for node in ast.walk(tree_of(path)):
            name = _environment_name(node)
            if name is not None and name not in ENVIRONMENT:
                faults.append(f"{at(path, node.lineno)} reads {name} from the environment")  # type: ignore[attr-defined]  # calls and subscripts have lines
    assert not faults, "\n".join(faults)


def _environment_name(node: ast.AST) -> str | None:
    """The variable that this expression reads; "?" where it cannot be told; None where it reads none."""

    def is_environ(value: ast.expr) -> bool:
        return (isinstance(value, ast.Attribute) and value.attr == "environ") or (
            isinstance(value, ast.Name) and value.id == "environ"
        )

    if isinstance(node, ast.Subscript) and is_environ(node.value):
        if isinstance(node.ctx, ast.Store):
            return None
        key: ast.expr | None = node.slice
    elif isinstance(node, ast.Call):
        function = node.func
        named = function.attr if isinstance(function, ast.Attribute) else getattr(function, "id", "")
        through_environ = isinstance(function, ast.Attribute) and is_environ(function.value)
        if named not in {"getenv", "getenvb"} and not through_environ:
            return None
        key = node.args[0] if node.args else None
    else:
        return None
    return key.value if isinstance(key, ast.Constant) and isinstance(key.value, str) else "?"


def test_every_ignored_type_error_has_its_reason() -> None:
    bare = re.compile(rf"{IGNORE}(?!\[[\w, -]+\]\s.*\w{{3,}})")
    python = [path for path in project_files() if path.suffix == ".py"]
    assert lines_with(bare, files_with([IGNORE], python)) == []


def test_every_tls_client_trusts_the_same_certificates_on_each_python() -> None:
    """The library's own context refuses more from Python 3.13 on: `gateway.aio.tls.trusting` does not."""
    source = [path for path in python_files("gateway", "drivers") if module_name(path) != "gateway.aio.tls"]
    assert lines_with(re.compile(r"create_default_context"), source) == []


IMPORTS_HTTP_LIBRARY = re.compile(
    r"^\s*(?:(?:import|from) (?:h11|http\.client|http\.server|urllib\.request)\b"
    r"|from http import .*\b(?:client|server)\b|from urllib import .*\brequest\b)"
)
EXTENDS_UVICORN = {"gateway.api.lingering_http", "gateway.api.web_connection"}


def test_only_the_shared_modules_import_an_http_library() -> None:
    """A server or client of its own would lack their limits and deadlines."""
    source = [
        path
        for path in files_with(("h11", "http", "urllib"), python_files(*RUNTIME))
        if not module_name(path).startswith("gateway.aio.http.") and module_name(path) not in EXTENDS_UVICORN
    ]
    assert lines_with(IMPORTS_HTTP_LIBRARY, source) == []


IMPORTS_A_TEST = re.compile(
    r"^\s*(?:from|import) [\w.]*\.test_\w+|^\s*from [\w.]+ import (?:\([^)]*|.*)\btest_\w+", re.MULTILINE
)


def test_nothing_imports_a_test_module() -> None:
    """Shared rigs live in modules of their own. Searches the text, to include scripts and `-c` programs."""
    faults = [
        at(path, text.count("\n", 0, found.end()) + 1)
        for path in project_files()
        if path.suffix in {".py", ""} and (text := text_of(path)) and "tests" in text
        for found in IMPORTS_A_TEST.finditer(text)
    ]
    assert faults == []


@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ("from tests.flow.test_hub import Rig", True),
        ("    import tests.flow.test_hub", True),
        ("from tests.flow import hub_rig, test_hub as hub", True),
        ("from tests.flow import (\n    hub_rig,\n    test_hub,\n)", True),
        ("from tests.flow.hub_rig import (\n    Rig,\n)\ndef test_hub(): ...", False),
    ],
    ids=["from", "import", "module", "several lines", "rig"],
)
def test_imports_of_test_modules_are_found(source: str, is_found: bool) -> None:
    assert bool(IMPORTS_A_TEST.search(source)) == is_found


def test_every_test_that_needs_a_peer_is_marked() -> None:
    """A test that calls `require` or `mosquitto` of `tests.peers` without the mark is not counted in CI."""
    faults = []
    for path in files_with(["peers"], python_files("tests")):
        if not path.name.startswith("test_") or "pytest.mark.interop" in (text_of(path) or ""):
            continue
        names = [name for _line, name in imports_of(path)]
        uses = {"tests.peers.require", "tests.peers.mosquitto"} & set(names)
        if uses:
            faults.append(f"{at(path, 1)} uses {', '.join(sorted(uses))} and marks no test as interop")
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize(
    ("source", "name"),
    [
        ("os.environ['A']", "A"), ("os.environ.get('A')", "A"), ("environ['A']", "A"),
        ("os.getenv('A', '')", "A"),
        ("os.environ[name]", "?"), ("os.getenv(name)", "?"), ("os.environ.copy()", "?"), ("table['A']", None),
    ],
)  # fmt: skip
def test_reads_of_the_environment_are_found(source: str, name: str | None) -> None:
    assert _environment_name(ast.parse(source, mode="eval").body) == name


def test_statements_are_found_in_every_kind_of_block() -> None:
    tree = ast.parse("""
class Outer:
    def method(self):
        try:
            import a
        except Exception:
            import b
        else:
            import c
        finally:
            match self:
                case 1:
                    import d
""")
    assert sorted(node.names[0].name for node in _statements(tree) if isinstance(node, ast.Import)) == [
        *"abcd"
    ]
