"""Reading the available memory from the kernel."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.aio.host.memory import available_bytes


def test_available_memory_is_read_on_this_machine() -> None:
    available = available_bytes()
    assert available is not None
    assert available > 1 << 20


@pytest.mark.parametrize("text", ["", "MemTotal: 5 kB\n", "MemAvailable:\n", "MemAvailable: lots\n"])
def test_missing_or_invalid_meminfo_gives_none(tmp_path: Path, text: str) -> None:
    path = tmp_path / "meminfo"
    path.write_text(text)
    assert available_bytes(path) is None
    assert available_bytes(tmp_path / "none") is None
