"""The code that the simulator runs takes time, threads, disk and random numbers from its `Environment`."""

import re

import pytest

from tests.support.source_files import sources

pytestmark = pytest.mark.slow

SIMULATED = re.compile(
    r"gateway/(runtime|pipeline|change|kit|uplink|features/(alarms|records))/|gateway/api/(web/)?http"
    r"|gateway/aio/(\w+/)?(backoff|blocking_call|detached_worker|dns_lookup"
    r"|endpoint|listener|pacing|tcp|threads)"
    r"|drivers/(modbus|iec104|dnp3|mqtt|opcua|sparkplug|memory)/"
)
COMMANDS = re.compile(r"/(tools|cli|simulate|connection_test|explain|cases|dry_run)\b")

# A direct way, and the files that may use it.
DIRECT_WAYS = {
    r"\btime\.(time|monotonic|perf_counter|sleep)(_ns)?\b|datetime\.now\(|SystemClock\(": (
        "gateway/features/alarms/notifications/mail.py",  # SMTP blocks a thread, and is not simulated
        "gateway/kit/messages/decoders.py",  # a thread that waits for a real process
    ),
    r"\bThread\(|ThreadPoolExecutor": (),
    r"RealFileSystem\(|sqlite3\.connect|import.*\bopen_database|statvfs|\"/proc/": (
        "gateway/pipeline/journal/columnar/worker.py",  # the child process of a real machine
    ),
    r"Random\(\)|\brandom\.[a-z]+\(|urandom|random_salt|\bsecrets\.(token|rand)|uuid4": (
        "gateway/kit/mqtt/listen.py",  # only for commands and browsing
        "gateway/uplink/sql/compiled.py",  # identifies the process to a database, which is not simulated
    ),
    r"socket\.(socket|create_connection|getaddrinfo)\(": (
        "drivers/opcua/security/host_names.py",  # lists the network interfaces
        "gateway/aio/transport/tcp_socket.py",  # duplicates a connected socket
        "gateway/change/probes.py",  # blocks a thread, and is not simulated
        "gateway/kit/function_host.py",  # the process of a plug-in file
        "gateway/runtime/systemd.py",  # only under systemd
    ),
}


@pytest.mark.parametrize("pattern", DIRECT_WAYS)
def test_the_running_gateway_uses_its_environment(pattern: str) -> None:
    users = {
        name
        for name, text in sources().items()
        if SIMULATED.match(name) and not COMMANDS.search(name) and re.search(pattern, text)
    }
    assert users == set(DIRECT_WAYS[pattern]), "use gateway.aio.environment.current_environment()"
