"""The service that manages the cache of a cluster's store."""

import asyncio

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.supervisor import Supervisor
from gateway.cluster.cache.service import CacheService
from gateway.cluster.settings.cache import CacheSection
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from tests.support.dead_port import dead_port


def test_service_keeps_running_if_new_certificates_are_unusable(tmp_path):
    async def main(port):
        async with Supervisor() as supervisor:
            service = CacheService(
                home=tmp_path,
                state=tmp_path,
                filesystem=RealFileSystem(),
                clock=SystemClock(),
                supervisor=supervisor,
            )
            keys = {"cluster": "hall", "members": {1: f"127.0.0.1:{port}"}}
            await service.start(CacheSection.model_validate(keys))
            files = dict.fromkeys(("ca", "cert", "key_file"), "missing.pem")
            with pytest.raises(GatewayError, match=r"missing\.pem"):
                await service.reload(CacheSection.model_validate({**keys, **files}))
            assert "cache" in supervisor._tasks
            assert await service.reload(CacheSection.model_validate({**keys, "max": "2MB"}))
            assert service.status().max_bytes == 2_000_000
            assert "cache" in supervisor._tasks

    asyncio.run(main(dead_port()))


def test_health_warns_if_pinned_keys_fill_the_cache(tmp_path):
    async def main(port):
        async with Supervisor() as supervisor:
            service = CacheService(
                home=tmp_path,
                state=tmp_path,
                filesystem=RealFileSystem(),
                clock=SystemClock(),
                supervisor=supervisor,
            )
            keys = {"cluster": "hall", "members": {1: f"127.0.0.1:{port}"}, "max": "1MB"}
            await service.start(CacheSection.model_validate(keys))
            for size, warns in ((1_000_000, False), (1_000_001, True)):
                service._store.sieve.put(b"key", size, 1).is_held = True
                assert ("pinned keys exceed" in str(service.health().warnings)) == warns

    asyncio.run(main(dead_port()))
