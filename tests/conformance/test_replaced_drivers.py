"""A driver that a reload has replaced is freed."""

import asyncio
import gc
from unittest.mock import patch

import pytest

from driver_conformance.adapter import FLOW
from driver_conformance.expectations import expect_initial_values
from driver_conformance.site import running_site
from driver_conformance.suite import LAWS
from tests.conformance.subjects import SHIPPED
from tests.conformance.virtual import check_in_virtual_time
from tests.support.seeds import sample
from tests.support.timeouts import Deadline

pytestmark = pytest.mark.integration


def count_instances(kind):
    gc.collect()
    return sum(type(item) is kind for item in gc.get_objects())


async def replaced_driver_is_freed(adapter):
    tags = adapter.device()["tags"]
    others = {name: keys for name, keys in tags.items() if name != FLOW}
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        kind = type(site.driver)
        before = count_instances(kind)
        assert before > 0
        for number in range(3):
            await site.reload(others | {f"{FLOW}{number}": tags[FLOW]})
            await asyncio.sleep(10)
        # A thread that closes an adapter refers to its driver, and takes real time.
        deadline = Deadline(10)
        while (after := count_instances(kind)) > before:
            assert not deadline.has_expired(), f"{after - before} of 3 replaced drivers still exist"
            await asyncio.sleep(0.1)


@pytest.mark.parametrize("name", sample(SHIPPED, every=3, first=2))
def test_replaced_driver_is_freed(name):
    with patch.dict(LAWS, {"freed": replaced_driver_is_freed}):
        check_in_virtual_time("freed", SHIPPED[name][0])
