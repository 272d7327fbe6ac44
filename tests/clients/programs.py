"""Builds and runs programs in the SDKs' languages, as users would."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.cluster.storage.storage_process import Storage
from tests.support.peers import in_ci
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT

CLIENTS: Final = ROOT / "clients"


def environment() -> dict[str, str]:
    """Return an environment in which the Python SDK can be imported."""
    return {**os.environ, "PYTHONPATH": str(CLIENTS / "python")}


def node() -> str:
    """Return the path of Node.js. Skip the test if it or the JavaScript SDK's dependencies are missing."""
    path = shutil.which("node")
    if path is None or not (CLIENTS / "javascript/node_modules").exists():
        assert not in_ci(), "run script/setup --test"
        pytest.skip("node, or node_modules in clients/javascript, is missing: script/setup --test")
    return path


def run(*command: str | Path, cwd: Path | None = None, within_s: float = 60) -> str:
    """Run a command, assert that it succeeds, and return its output."""
    done = subprocess.run(  # noqa: PLW1510 - the assertion below shows the output
        [*map(str, command)],
        env=environment(),
        cwd=cwd,
        capture_output=True,
        text=True,
        timeout=scaled_timeout(within_s),
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def build(*command: str | Path, cwd: Path) -> str:
    """Run a compiler and return its output. The first run fetches and compiles the SDK's dependencies."""
    assert shutil.which(str(command[0])), f"{command[0]} is missing: these tests need it"
    return run(*command, cwd=cwd, within_s=900)


def go_program(code: str, folder: Path) -> Path:
    """Compile Go code in a new module, as the README describes, and return the executable."""
    (folder / "main.go").write_text(code)
    build("go", "mod", "init", "first", cwd=folder)
    replace = f"-replace=edgegateway={CLIENTS / 'go'}"
    build("go", "mod", "edit", "-require=edgegateway@v0.0.0", replace, cwd=folder)
    build("go", "mod", "tidy", cwd=folder)
    build("go", "build", "-o", "first", cwd=folder)
    return folder / "first"


def cargo(*arguments: str | Path, cwd: Path = CLIENTS / "rust") -> Path:
    """Run cargo and return its output folder, which all tests share."""
    assert shutil.which("cargo"), "cargo is missing: these tests need it"
    target = Path(os.environ.get("CARGO_TARGET_DIR", CLIENTS / "rust/target"))
    run("cargo", *arguments, "--quiet", "--target-dir", target, cwd=cwd, within_s=1800)
    return target / "debug"


def rust_program(code: str, folder: Path) -> Path:
    """Compile Rust code with the SDK as a dependency, and return the executable."""
    (folder / "src").mkdir()
    (folder / "src/main.rs").write_text(code)
    (folder / "Cargo.toml").write_text(f"""\
        [package]
        name = "{folder.name.replace("_", "-")}"
        edition = "2024"

        [dependencies]
        edge-gateway-client = {{ path = "{CLIENTS / "rust"}" }}
        tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}
        tokio-stream = "0.1"
        """)
    return cargo("build", cwd=folder) / folder.name.replace("_", "-")


def first_code(language: str, storage: Storage) -> str:
    """Return the first example of the SDK's README, adapted to this gateway."""
    text = (CLIENTS / language / "README.md").read_text()
    (code, *_) = re.findall(r"^```(?:python|js|go|rust|c)\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    name, secret = storage.credentials()
    code = re.sub(r'"mes(\\?)"', rf'"{name}\1"', code.replace("127.0.0.1:7410", storage.address))
    return code.replace("SECRET", secret)


def first_program(language: str, storage: Storage, folder: Path) -> list[str | Path]:
    """Return a command that runs the first example of the SDK's README."""
    code = first_code(language, storage)
    if language == "python":
        return [sys.executable, "-c", code]
    if language == "go":
        return [go_program(code, folder)]
    if language == "rust":
        return [rust_program(code, folder)]
    modules = folder / "node_modules"
    modules.mkdir()
    (modules / "edge-gateway-client").symlink_to(CLIENTS / "javascript")
    (folder / "first.mjs").write_text(code)
    return [node(), folder / "first.mjs"]
