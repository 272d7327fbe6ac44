"""No child interpreter imports modules from the directory in which the user started the gateway."""

from __future__ import annotations

import re
from pathlib import Path

import gateway
from gateway.features.demo.child import _python_path

ROOT = Path(gateway.__file__).parents[1]
# `python -m` and `python -c` put the current directory first on sys.path, unless -P or -I comes before.
UNSAFE = re.compile(r'(?:sys\.executable|\bpython\)?),\s*(?:"-[A-HJ-OQ-Za-z]",\s*)*"-[mc]"')


def test_every_child_interpreter_ignores_the_current_directory():
    unsafe = [
        str(path.relative_to(ROOT))
        for package in ("gateway", "drivers", "firmware_bridge", "driver_conformance")
        for path in (ROOT / package).rglob("*.py")
        if '"-m"' in (text := path.read_text()) or '"-c"' in text
        if UNSAFE.search(text)
    ]
    assert unsafe == [], 'put "-P" before "-m" or "-c"'


def test_demo_adds_only_its_package_directory_to_the_path(monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    assert _python_path() == str(ROOT)
