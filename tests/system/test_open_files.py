"""The gateway is not held to the soft limit of open files that shells usually have."""

import resource

import pytest

from gateway.aio.host.open_files import OPEN_FILES
from tests.system.process import Gateway

pytestmark = pytest.mark.kills


def test_run_raises_its_soft_limit(tmp_path):
    gateway = Gateway(tmp_path, {"version": 1, "gateway": {"name": "g"}, "http": {"listen": "127.0.0.1:0"}})
    gateway.start("prlimit", "--nofile=256:")
    try:
        soft, hard = resource.prlimit(gateway.running.pid, resource.RLIMIT_NOFILE)
    finally:
        gateway.kill()
    assert soft == min(OPEN_FILES, hard) > 256
