"""A later clone uses the compiled modules of an earlier one, but never those of another source."""

import os
import py_compile
from importlib.machinery import SourceFileLoader
from py_compile import PycInvalidationMode

import pytest

from tests.harness.bytecode import restore, save


def write(path, text, modified_s):
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    os.utime(path, (modified_s, modified_s))


def load(path):
    """Return the module's value, and whether it had to be compiled."""
    loader, compiled, names = SourceFileLoader(path.stem, str(path)), [], {}
    loader.source_to_code = lambda data, name: compiled.append(name) or compile(data, name, "exec")
    code = loader.get_code(path.stem)
    assert code.co_filename == str(path)
    exec(code, names)
    return names["value"], bool(compiled)


@pytest.mark.parametrize("mode", [PycInvalidationMode.TIMESTAMP, PycInvalidationMode.CHECKED_HASH])
def test_only_modules_with_the_same_source_are_restored(tmp_path, mode):
    first, second, file = tmp_path / "first", tmp_path / "second", tmp_path / "cache/bytecode"
    restore(first, file)  # nothing has been saved yet
    for name in ("same", "changed", "outdated", "deleted"):
        write(first / f"{name}.py", "value = 1", 1000)
        py_compile.compile(first / f"{name}.py", invalidation_mode=mode)
    write(first / "outdated.py", "value = 2", 2000)
    save(first, file)
    values = {"same": 1, "changed": 2, "outdated": 2}
    for name, value in values.items():
        write(second / f"{name}.py", f"value = {value}", 3000)
    restore(second, file)
    assert [load(second / f"{name}.py") for name in values] == [(1, False), (2, True), (2, True)]
