"""Settings for all tests, and the list of the suite's pytest plug-ins."""

from __future__ import annotations

import contextlib
import gc
import itertools
import os
import re
import signal
import tempfile
import uuid
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
from hypothesis import HealthCheck, settings

from gateway.aio.environment import Environment
from gateway.aio.host.backports import patch_asyncio
from gateway.aio.host.heap import YOUNG_MAX
from gateway.disk.mounts import memory_mount
from gateway.features.demo import ports
from tests.support.search_path import prefer_system_programs

ID_LENGTH_MAX = 500

prefer_system_programs()
if memory_mount(Path(tempfile.gettempdir())):  # each gateway would warn that its state is in memory
    os.environ["TMPDIR"] = tempfile.tempdir = "/var/tmp"
# No pydantic plug-in is installed, but every process would search hundreds of packages for one.
os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
pytest_plugins = [
    "tests.harness.tiers",  # first: the others import it
    "tests.support.diagonals",
    "tests.support.fuzz",
    "tests.support.outside_data",
    "tests.support.planted_patients",
    "tests.harness.connections",
    "tests.harness.costs",
    "tests.harness.forked_commands",
    "tests.harness.hangs",
    "tests.harness.own_process",
    "tests.harness.peer_count",
    "tests.harness.port_shares",
    "tests.harness.process_state",
    "tests.harness.repeats",
    "tests.harness.reporting",
    "tests.harness.rsa_keys",
    "tests.harness.scheduling",
]
# These rigs contain complete tests that are shared by several storage engines.
pytest.register_assert_rewrite("tests.cluster.storage.service_checks")
pytest.register_assert_rewrite("tests.cluster.storage.objects.object_rig")

# A property test must not fail because the machine is busy.
settings.register_profile("unhurried", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("unhurried")


def pytest_configure(config: pytest.Config) -> None:
    """Ignore a false warning: on Python 3.14, `gc.freeze` hides hypothesis's reference to its generator."""
    config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random` was passed an object")


def pytest_collection(session: pytest.Session) -> None:
    """Disable garbage collection while tests are collected."""
    if not session.config.pluginmanager.has_plugin("dsession"):  # pytest-xdist's controller collects nothing
        gc.disable()


def pytest_make_parametrize_id(val: object, argname: str) -> str | None:
    """Abbreviate a long parameter. pytest copies a test's ID into every report and into the environment."""
    if isinstance(val, str | bytes) and len(val) > ID_LENGTH_MAX:
        return f"{argname} of length {len(val)}"
    return None


def pytest_collection_finish() -> None:
    """Freeze the collected tests, so that garbage collection skips them.

    It used to take a sixth of the run time.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_MAX)  # as in a running gateway; with the default, collections take 4 % of the time
    gc.enable()


def pytest_runtest_setup() -> None:
    """Reset the signal handlers that in-process commands leave behind, which would make the run
    uninterruptible.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)


def pytest_sessionstart() -> None:
    """Make the process-wide side effects of in-process commands the same for all tests."""
    os.nice = lambda _step: 0  # otherwise all tests after `gateway backup` would run at low priority
    patch_asyncio()


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Like pytest's own fixture, which lists the folders of all earlier tests to find a free number."""
    prefix = str(tmp_path_factory.getbasetemp() / re.sub(r"\W", "_", request.node.name)[:30])
    path = Path(next(name for n in itertools.count() if not os.path.lexists(name := f"{prefix}{n}")))
    path.mkdir(mode=0o700)
    return path


@pytest.fixture(scope="session", autouse=True)
def _gateway_registries(tmp_path_factory):
    """Keep the tests' gateways and those of the developer from being found by each other's commands."""
    folder = tmp_path_factory.mktemp("registries")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GATEWAY_REGISTRY", str(folder / "shared"))
        patch.setenv("XDG_STATE_HOME", str(folder / "state"))
        patch.delenv("GATEWAY_STATE", raising=False)
        yield folder


@pytest.fixture(autouse=True)
def _private_gateway_registry(_gateway_registries):
    """Keep a test's commands from finding the gateways of other tests."""
    # The `monkeypatch` fixture would make every test's patches outlive its other fixtures.
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GATEWAY_REGISTRY", str(_gateway_registries / uuid.uuid4().hex))
        patch.setenv("XDG_STATE_HOME", str(_gateway_registries / uuid.uuid4().hex))
        yield


@pytest.fixture(autouse=True)
def _seeded_jitter(request):
    """Give a test the same jitter and samples in every run, so that one in virtual time is deterministic."""
    seeds = Random(request.node.nodeid)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Environment, "random", lambda _self: Random(seeds.getrandbits(64)))
        yield


@pytest.fixture(autouse=True)
def _release_reserved_ports():
    """Release a test's ports when it ends. Each takes a descriptor, and `select` accepts only 1,024."""
    with contextlib.ExitStack() as releases, pytest.MonkeyPatch.context() as patch:
        patch.setattr(ports, "atexit", SimpleNamespace(register=releases.callback))
        yield
