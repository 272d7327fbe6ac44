"""Imports decide the memory of a small gateway, and the time that everyday commands take."""

import socket
import subprocess
import sys
from importlib.metadata import packages_distributions

import pytest

from tests.support.loaded_modules import ROOT, assert_not_loaded, modules_loaded_by
from tests.system.plant import ANSWERS_WITHIN

pytestmark = pytest.mark.integration

PROGRAM = """
import sys
from gateway.cli.main import main
try:
    main()
finally:
    print("modules:", *sys.modules, file=sys.stderr)
"""
OPTIONAL_PARTS = (
    "cryptography",
    "rich",
    "drivers.modbus.wire.line",
    "gateway.config.document_models",
    "gateway.config.draft",
    "gateway.core.documents.document",
    "gateway.pipeline.flow.times.timeline",
    "gateway.pipeline.bridges.target_writer",
    "gateway.pipeline.flow.calculated.engine",
    "gateway.pipeline.journal.columnar.file_reader",
    "gateway.pipeline.journal.columnar.scheduler",
    "gateway.pipeline.journal.queries.historian",
    "gateway.pipeline.journal.retention",
    "gateway.pipeline.plan.loops",
    "gateway.pipeline.translate.expressions.expression",
    "gateway.pipeline.translate.home_assistant",
)
OWN_MODULES_MAX = 900  # each costs about 35 kB and half a millisecond
LIBRARIES = {
    *("annotated_types", "click", "h11", "msgspec", "pydantic", "pydantic_core", "typing_extensions"),
    *("typing_inspection", "uvloop", "yaml", "zstandard"),
}
SLOW_IMPORTS = ("asyncio", "pydantic", "pydantic_core", "yaml", "gateway.config", "gateway.pipeline.flow")


@pytest.fixture
def gateway(make_gateway, plant):
    """A gateway that polls one tag, for a broker that is down."""
    with socket.socket() as broker:
        broker.bind(("127.0.0.1", 0))
        site = {
            "version": 1,
            "gateway": {"name": "gw"},
            "http": {"listen": "127.0.0.1:0"},
            "links": {
                "plc": {"driver": "modbus", "host": f"127.0.0.1:{plant.port}", "timeout": ANSWERS_WITHIN}
            },
            "devices": {
                "pump": {"link": "plc", "unit": 1, "tags": {"speed": {"at": "hr:100", "type": "uint16"}}}
            },
            "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{broker.getsockname()[1]}"}},
            "publish": [{"match": "*/*", "uplink": "broker", "topic": "plant/{device}"}],
        }
        process = make_gateway(site, program=("-c", PROGRAM))
        process.start()
        process.await_good("pump/*")
        yield process


def modules_in(output):
    return output.split("modules:")[1].split()


def test_a_plain_site_loads_no_optional_part(gateway):
    gateway.stop(within_s=60)
    modules = modules_in(gateway.log_path.read_text())
    assert_not_loaded(OPTIONAL_PARTS, modules)
    assert sum(name.startswith(("gateway.", "drivers.")) for name in modules) <= OWN_MODULES_MAX
    packages = {name.partition(".")[0] for name in {*modules} - modules_loaded_by("")}
    installed = {name for name in packages & packages_distributions().keys() if not name.startswith("_")}
    assert installed - {"gateway", "drivers", *sys.stdlib_module_names} <= LIBRARIES


def test_read_and_status_load_only_the_client(gateway):
    for words, expected, unused in (
        (["read", "pump/speed"], "pump/speed", ["rich"]),
        (["status", "--json"], '"gateway":"gw"', ["rich"]),
        (["status"], "link plc", []),
    ):
        command = [sys.executable, "-c", PROGRAM, *words, "--state", gateway.state]
        done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=ROOT)
        assert expected in done.stdout, done.stderr
        assert_not_loaded([*SLOW_IMPORTS, *unused], modules_in(done.stderr))


def test_logins_do_not_keep_the_memory_of_a_password_hash():
    program = """
from concurrent.futures import ThreadPoolExecutor
from gateway.aio.host.memory import share_heap
from gateway.api.users.passwords import hash_password
share_heap()
with ThreadPoolExecutor(1) as worker:
    for _ in range(3):
        worker.submit(hash_password, "secret").result()
        print(open("/proc/self/status").read().split("RssAnon:")[1].split()[0])
"""
    first_kb, _, last_kb = map(
        int, subprocess.check_output([sys.executable, "-c", program], cwd=ROOT).split()
    )
    assert last_kb - first_kb < 10_000
