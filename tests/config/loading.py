"""Write and load configuration files, and build their schema."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import Any

from gateway.config.load import Report
from gateway.config.schema import schema
from tests.config.kinds import kinds

CONFIGS = Path(__file__).parents[2] / "configs"
SITES = sorted(path for path in CONFIGS.glob("**/*.yaml") if path.parent.name != "cases")


@cache
def full_schema() -> dict[str, Any]:
    return schema(kinds())


HEAD = "version: 1\ngateway: {name: gw1, site: north}\n"


def written(directory: Path, text: str, name: str = "gateway.yaml") -> Path:
    path = directory / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def errors(directory: Path, report: Report) -> list[str]:
    return [line.replace(f"{directory}/", "") for line in report.errors]
