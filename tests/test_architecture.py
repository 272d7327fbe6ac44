"""Pure packages do no I/O, and no runtime code depends on where it runs. See also `test_import_rules`."""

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

from tests.support.source_files import (
    ROOT,
    files_with,
    module_name,
    project_files,
    python_files,
    text_of,
    tree_of,
)

RUNTIME = ("gateway", "drivers", "firmware_bridge")

PURE_PACKAGES = (
    "gateway/core",
    "gateway/pipeline/translate",
    "gateway/cluster/consensus",
    "gateway/cluster/replication",
)  # plus every wire/ package
THIRD_PARTY_FOR_PURE = ("msgspec",)
NEVER_LOADED_BY_PURE = frozenset(
    "asyncio concurrent multiprocessing random secrets select selectors signal socket socketserver ssl "
    "subprocess tempfile threading uvloop".split()
)
# The interpreter loads some of these at startup, so they can be detected only in the source.
NEVER_IMPORTED_BY_PURE = NEVER_LOADED_BY_PURE | frozenset(
    "ctypes getpass glob http logging os pathlib platform shutil sqlite3 sys time urllib uuid".split()
)
NEVER_CALLED_BY_PURE = frozenset({"open", "print", "input", "breakpoint", "exec", "eval", "__import__"})
MAY_CALL = {  # see docs/development/translation.md
    # It evaluates only a syntax tree whose nodes have all been validated.
    "gateway/pipeline/translate/expressions/expression.py": frozenset({"eval"}),
    # Its source text contains nothing from a map.
    "gateway/pipeline/translate/body_code.py": frozenset({"exec"}),
}
MAY_IMPORT = {
    "drivers/opcua/wire/values.py": frozenset({"uuid"}),  # for the UUID class
    "gateway/core/contracts/document_transport.py": frozenset({"pathlib"}),  # for an annotation
    "gateway/core/driver.py": frozenset({"pathlib"}),  # as above
    "gateway/core/contracts/connection_test.py": frozenset({"pathlib"}),  # as above
    "gateway/core/plugin.py": frozenset({"pathlib"}),  # as above
    "gateway/core/contracts/browse.py": frozenset({"pathlib"}),  # as above
}
CLOCK_CALLS = frozenset({"now", "utcnow", "today"})  # of datetime

# The only environment variables that the process may read, mostly those of systemd and the terminal.
ENVIRONMENT = frozenset(
    "CREDENTIALS_DIRECTORY INVOCATION_ID JOURNAL_STREAM LISTEN_FDS LISTEN_PID LOGS_DIRECTORY NOTIFY_SOCKET "
    "RUNTIME_DIRECTORY STATE_DIRECTORY WATCHDOG_PID WATCHDOG_USEC "
    "EDGE_GATEWAY_FORMATS GATEWAY_REGISTRY GATEWAY_RESTORE_PASSPHRASE_FD GATEWAY_STATE SUDO_USER "
    "GATEWAY_CONSOLE_PID "  # passes the console's child process to a gateway that restarts itself
    "GATEWAY_HOLDER_FD "  # the connection of a restarted console to the process that held its sockets
    "GATEWAY_CONTAINER "  # set in the container image, where error messages give other advice
    "GATEWAY_PLUGINS "
    "COLUMNS LINES NO_COLOR TERM PATH PYTHONPATH HOME XDG_RUNTIME_DIR XDG_STATE_HOME TMPDIR".split()
)

IGNORE = "# type: " + "ignore"


def is_pure(path: Path) -> bool:
    relative = path.relative_to(ROOT)
    return relative.as_posix().startswith(tuple(f"{package}/" for package in PURE_PACKAGES)) or (
        relative.parts[0] in RUNTIME and "wire" in relative.parts[:-1]
    )


def pure_files() -> list[Path]:
    return [path for path in python_files(*RUNTIME) if is_pure(path)]


@cache
def imports_of(path: Path) -> tuple[tuple[int, str], ...]:
    """Return (line, absolute module name) for every import, including nested ones and import_module calls."""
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


IMPORT_EACH_SCRIPT = """
import importlib, json, os, sys
names, third_party = json.load(sys.stdin)
for name in third_party:
    importlib.import_module(name)
import sysconfig  # zoneinfo needs it, and it loads threading for a lock
sys.modules.pop("threading", None)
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


@pytest.mark.integration
def test_pure_packages_load_no_impure_modules() -> None:
    names = [module_name(path) for path in pure_files()]
    assert len(names) > 8
    done = subprocess.run(
        [sys.executable, "-c", IMPORT_EACH_SCRIPT],
        input=json.dumps([names, THIRD_PARTY_FOR_PURE]),
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    loaded = {name: (modules, error) for name, modules, error in map(json.loads, done.stdout.splitlines())}
    assert sorted(loaded) == sorted(names)
    # The public kit loads only the names that are used, and their modules are checked like any other.
    pure = {
        "gateway.kit.driver",
        "gateway.kit.lazy_exports",
        *map(module_name, pure_files()),
    }
    violations = []
    for name, (modules, error) in loaded.items():
        if error:
            violations.append(f"{name} cannot be imported alone: {error}")
        roots = {module.partition(".")[0] for module in modules}
        violations += [f"{name} loads {root}" for root in sorted(roots & NEVER_LOADED_BY_PURE)]
        for module in modules:
            root = module.partition(".")[0]
            if root in RUNTIME and module not in pure and not any(p.startswith(f"{module}.") for p in pure):
                violations.append(f"{name} loads {module}, which is not pure")
    assert not violations, "\n".join(violations)


def test_pure_packages_import_and_call_nothing_impure() -> None:
    suspect_call = re.compile(rf"(?:{'|'.join(NEVER_CALLED_BY_PURE | CLOCK_CALLS)})\(")
    violations = []
    for path in pure_files():
        violations += [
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
                violations.append(f"{at(path, node.lineno)} calls {node.func.id}()")
            if isinstance(node.func, ast.Attribute) and node.func.attr in CLOCK_CALLS:
                violations.append(
                    f"{at(path, node.lineno)} calls .{node.func.attr}(): time comes in as an argument"
                )
    assert not violations, "\n".join(violations)


def test_every_init_above_pure_code_has_only_a_docstring() -> None:
    above = {
        parent / "__init__.py" for path in pure_files() for parent in path.parents if ROOT in parent.parents
    }
    assert {ROOT / "gateway/__init__.py", ROOT / "drivers/__init__.py"} <= above
    above -= {ROOT / "gateway/__init__.py", ROOT / "drivers/__init__.py"}  # they install the old import paths
    assert [at(path, 1) for path in sorted(above) if len(tree_of(path).body) != 1] == []


def test_drivers_do_not_import_their_command_line_tools() -> None:
    """`tools` may import the same modules as the gateway's commands, but a driver may not."""
    violations = [
        f"{at(path, line)} imports {name}"
        for path in files_with(["tools"], python_files("drivers"))
        for line, name in imports_of(path)
        if re.match(r"drivers\.\w+\.tools\b", name)
        and path.name != "plugin.py"
        and path.relative_to(ROOT).parts[2] != "tools"
    ]
    assert not violations, "\n".join(violations)


EVERYDAY_WORDS = frozenset({"can", "folder", "http", "memory", "mqtt", "python", "sparkplug", "text"})
"""Drivers whose names are also everyday words, or protocols that the gateway itself speaks."""

OTHER_SPELLINGS = {"iec104": r"60870-5-104"}
"""Other spellings of a protocol's name, by driver folder."""


def test_gateway_package_does_not_name_driver_protocols() -> None:
    """This includes strings and comments: text about one protocol belongs in its driver's folder."""
    kinds = sorted({path.parent.name for path in ROOT.glob("drivers/*/plugin.py")} - EVERYDAY_WORDS)
    assert len(kinds) > 3
    names = [re.sub(r"(?<=[a-z])(?=\d)", r"[\\W_]{0,2}", kind) for kind in kinds]  # iec104, IEC 104, iec_104
    names[kinds.index("s7")] = r"(?<![a-z])s7(?!04)"  # neither a serial port's CS7 nor ruff's rule S704
    names[kinds.index("mbus")] = r"(?<![a-z])m-?bus"  # not "combustion"
    names += OTHER_SPELLINGS.values()
    texts = {path: path.read_text().lower() for path in python_files("gateway")}
    # Separate searches in lower-case text are much faster than the combined pattern.
    suspects = [path for path, text in texts.items() if any(re.search(name, text) for name in names)]
    assert lines_with(re.compile("|".join(names), re.IGNORECASE), suspects) == []


COMPILE_SITE_SCRIPT = """
import sys
from pathlib import Path
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.config.load import load
compile_site(load(Path(sys.argv[1]), kinds()))
print(*{name.split(".")[1] for name in sys.modules if name.startswith("drivers.") and name.count(".") > 1})
"""


def test_site_loads_only_configured_drivers() -> None:
    done = subprocess.run(
        [sys.executable, "-c", COMPILE_SITE_SCRIPT, "configs/demo"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.split() == ["modbus"]


def test_runtime_does_not_import_benchmarks_or_tests() -> None:
    forbidden = {"bench", "tests", "pytest", "hypothesis", "unittest"}
    violations = [
        f"{at(path, line)} imports {name}"
        for path in files_with(forbidden, python_files(*RUNTIME))
        for line, name in imports_of(path)
        if name.partition(".")[0] in forbidden
    ]
    assert not violations, "\n".join(violations)


def test_runtime_cannot_detect_a_benchmark() -> None:
    assert lines_with(re.compile("bench", re.IGNORECASE), python_files(*RUNTIME)) == []
    violations = []
    for path in files_with(["environ", "getenv"], python_files(*RUNTIME)):
        for node in ast.walk(tree_of(path)):
            name = _environment_name(node)
            if name is not None and name not in ENVIRONMENT:
                violations.append(f"{at(path, node.lineno)} reads {name} from the environment")  # type: ignore[attr-defined]  # calls and subscripts have a lineno
    assert not violations, "\n".join(violations)


def _environment_name(node: ast.AST) -> str | None:
    """Return the environment variable that this expression reads, "?" if unknown, or None if
    it reads none.
    """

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


def test_every_type_ignore_has_a_reason() -> None:
    bare = re.compile(rf"{IGNORE}(?!\[[\w, -]+\]\s.*\w{{3,}})")
    python = [path for path in project_files() if path.suffix == ".py"]
    assert lines_with(bare, files_with([IGNORE], python)) == []


def test_children_get_descriptors_only_as_standard_streams() -> None:
    """For these options uvloop calls `setuid`, which the gateway's systemd unit forbids."""
    assert lines_with(re.compile(r"pass_fds|preexec_fn"), python_files("gateway", "drivers")) == []


def test_tls_clients_trust_the_same_certificates_on_every_python() -> None:
    """The default context is stricter from Python 3.13 on, but `gateway.aio.tls.verifying_context` is not."""
    source = [path for path in python_files("gateway", "drivers") if module_name(path) != "gateway.aio.tls"]
    assert lines_with(re.compile(r"create_default_context"), source) == []


IMPORTS_HTTP_LIBRARY = re.compile(
    r"^\s*(?:(?:import|from) (?:h11|http\.client|http\.server|urllib\.request)\b"
    r"|from http import .*\b(?:client|server)\b|from urllib import .*\brequest\b)"
)
EXTENDS_UVICORN = {"gateway.api.web.lingering_http", "gateway.api.web.web_connection"}


def test_only_the_shared_modules_import_an_http_library() -> None:
    """A separate server or client would lack the shared limits and deadlines."""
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
    violations = [
        at(path, text.count("\n", 0, match.end()) + 1)
        for path in project_files()
        if path.suffix in {".py", ""} and (text := text_of(path)) and "tests" in text
        for match in IMPORTS_A_TEST.finditer(text)
    ]
    assert violations == []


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
def test_imports_of_test_modules_are_detected(source: str, is_found: bool) -> None:
    assert bool(IMPORTS_A_TEST.search(source)) == is_found


def test_every_test_that_needs_a_peer_is_marked() -> None:
    """Without the marker, CI does not count a test that calls `require` or `mosquitto`."""
    violations = []
    for path in files_with(["peers"], python_files("tests")):
        if not path.name.startswith("test_") or "pytest.mark.interop" in (text_of(path) or ""):
            continue
        names = [name for _line, name in imports_of(path)]
        uses = {"tests.support.peers.require", "tests.support.peers.mosquitto"} & set(names)
        if uses:
            violations.append(f"{at(path, 1)} uses {', '.join(sorted(uses))} and marks no test as interop")
    assert not violations, "\n".join(violations)


@pytest.mark.parametrize(
    ("source", "name"),
    [
        ("os.environ['A']", "A"), ("os.environ.get('A')", "A"), ("environ['A']", "A"),
        ("os.getenv('A', '')", "A"),
        ("os.environ[name]", "?"), ("os.getenv(name)", "?"), ("os.environ.copy()", "?"), ("table['A']", None),
    ],
)  # fmt: skip
def test_environment_reads_are_detected(source: str, name: str | None) -> None:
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
