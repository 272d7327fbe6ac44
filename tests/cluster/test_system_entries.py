"""The System page links to Applications only if that page exists."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.cluster.pages import PAGES


@pytest.mark.parametrize(("sections", "is_listed"), [(("cluster",), False), (("cluster", "storage"), True)])
def test_applications_need_the_storage_section(sections: tuple[str, ...], *, is_listed: bool) -> None:
    async def glance(_path: str) -> dict[str, Any]:
        return {"cluster": {"name": "plant"}}

    async def is_shown() -> bool:
        request: Any = SimpleNamespace(sections=sections, glance=glance)
        [entry] = [page.system for page in PAGES if page.path == "/system/applications"]
        assert entry is not None
        assert entry.is_shown is not None
        return await entry.is_shown(request)

    assert asyncio.run(is_shown()) is is_listed
