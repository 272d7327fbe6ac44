"""What the HTTP driver does when a reload changes a link's devices."""

import asyncio

import pytest

from gateway.core import quality as q
from gateway.pipeline.plan.compiled import Link, compile_site, fingerprint
from tests.drivers.http.http_rig import WEBHOOK, in_virtual_time, load_site, running
from tests.drivers.http.webhook_sender import request, send

TANK = {"stale_after": "60s", "tags": {"level": {"at": "level"}}}


def adapt(driver, folder, devices, unchanged):
    specs = load_site(folder, WEBHOOK, devices).devices_of("web")
    driver.adapt(driver._parts.with_devices(specs, unchanged))


def test_unchanged_device_keeps_its_deadline(tmp_path):
    async def main():
        async with running(tmp_path, WEBHOOK, {"tank": TANK, "old": TANK}) as (driver, disk, _):
            await send(driver, request({"level": 1}))
            await asyncio.sleep(50)
            adapt(driver, tmp_path, {"tank": TANK, "new": TANK}, {"tank"})
            await asyncio.sleep(12)
            assert disk.history("tank/level") == [(1, q.GOOD), (None, q.BAD | q.STALE)]
            assert disk.history("old/level") == disk.history("new/level") == []
            await asyncio.sleep(50)
            assert disk.history("new/level") == [(None, q.OVERDUE)]

    in_virtual_time(main)


@pytest.mark.parametrize(("unchanged", "status", "stored"), [({"tank"}, 200, 500), (set(), 503, 200)])
def test_reload_during_a_request(tmp_path, unchanged, status, stored):
    async def main():
        async with running(tmp_path, WEBHOOK, {"tank": TANK}) as (driver, disk, _):
            put = disk.put

            def put_and_reload(batch):
                disk.put = put
                asyncio.get_running_loop().call_soon(adapt, driver, tmp_path, {"tank": TANK}, unchanged)
                return put(batch)

            disk.put = put_and_reload
            response = await send(driver, request([{"level": level} for level in range(500)]))
            assert (response[0], len(disk.history("tank/level"))) == (status, stored)

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("link", "token", "adapted"),
    [
        (WEBHOOK, "", {"web"}),
        (WEBHOOK, "a-new-token-of-some-length", set()),
        ({"url": "http://localhost"}, "", set()),
    ],
)
def test_link_restarts_if_it_polls_or_has_a_new_token(tmp_path, link, token, adapted):
    site = load_site(tmp_path, link, {"a": TANK})
    known = {"web": Link(site.links["web"], fingerprint(site, "web"), compile_site(site).links["web"], None)}
    if token:
        (tmp_path / "token").write_text(token)
    assert compile_site(load_site(tmp_path, link, {"a": TANK, "b": TANK}), known=known).adapted == adapted
