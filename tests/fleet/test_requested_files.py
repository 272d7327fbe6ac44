"""The fleet server's side of fetching logs and support files."""

from __future__ import annotations

import hashlib

import pytest

from gateway.fleet.diagnostics import FILE_BYTES_MAX, Chunk
from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import LocalRequest
from gateway.fleet.report import Orders
from gateway.fleet.server.requested_files import FILES_MAX, KEEP_S, RequestedFiles
from tests.fleet.busy_fleet import live_report
from tests.fleet.coordinated_fleet import CoordinatedFleet, run_sync
from tests.support.declared_limits import reaches

NAMES = [f"pump-{number}" for number in range(FILES_MAX + 1)]


class Server:
    def __init__(self):
        self.fleet = CoordinatedFleet(NAMES)
        for name in NAMES:
            self.fleet.check_in(live_report(name))
        self.files = RequestedFiles(self.fleet.coordinator, self.fleet.clock)

    def send_request(self, action, **arguments):
        return run_sync(
            self.files.actions()[action](LocalRequest(action=action, by="anna", arguments=arguments))
        )

    def request(self, gateway="pump-0"):
        return self.send_request("request-file", gateway=gateway, kind="log").id

    def upload(self, key, offset, data, *, gateway="pump-0", total_bytes=6):
        digest = hashlib.sha256(b"abcdef").hexdigest()
        chunk = Chunk(id=key, offset=offset, data=data, total_bytes=total_bytes, sha256=digest)
        run_sync(self.files.receive(gateway, chunk))


@pytest.fixture
def server():
    return Server()


def test_a_file_arrives_in_chunks_that_may_repeat_and_each_step_is_audited(server):
    key = server.request()
    assert server.request() == key
    assert [request.id for request in server.files.add_requests("pump-0", Orders()).upload] == [key]
    assert server.files.add_requests("pump-1", Orders()) == Orders()
    for offset, data in ((0, b"ab"), (2, b"cd"), (2, b"cd"), (4, b"ef"), (4, b"ef")):
        server.upload(key, offset, data)
    assert server.send_request("download", id=key).data == b"abcdef"
    assert not server.files.add_requests("pump-0", Orders()).upload
    assert [(line.by, line.did) for line in server.fleet.send_request("audit")[-3:]] == [
        ("anna", "requested the log of pump-0"),
        ("fleet server", "received the log of pump-0 (6 B)"),
        ("anna", "downloaded the log of pump-0"),
    ]


def test_only_the_requested_gateway_uploads_and_only_an_intact_file_is_offered(server):
    key = server.request()
    with pytest.raises(FleetError, match="not requested from pump-1"):
        server.upload(key, 0, b"abcdef", gateway="pump-1")
    with pytest.raises(FleetError, match="does not continue"):
        server.upload(key, 2, b"cd")
    server.upload(key, 0, b"abcdeX")
    with pytest.raises(FleetError, match="checksum"):
        server.send_request("download", id=key)


@pytest.mark.parametrize(("remote_support", "reason"), [(None, "too old"), (False, "remote_support: false")])
def test_request_fails_immediately_if_the_gateway_cannot_upload(server, remote_support, reason):
    server.fleet.check_in(live_report("pump-0", remote_support=remote_support))
    with pytest.raises(FleetError, match=reason):
        server.request()


def test_requests_and_files_expire(server):
    server.request()
    for expected in (["the gateway did not upload it in time"], []):
        server.fleet.wait(KEEP_S)
        run_sync(server.files.expire())
        assert [file.reason for file in server.send_request("files")] == expected


@reaches("gateway.fleet.diagnostics.FILE_BYTES_MAX")
def test_a_file_that_is_too_large_fails(server):
    server.upload(server.request(), 0, b"ab", total_bytes=FILE_BYTES_MAX + 1)
    assert server.send_request("files")[0].reason == "the file is larger than 4.0 MB"


@reaches("gateway.fleet.server.requested_files.FILES_MAX")
def test_a_finished_request_makes_room_for_a_new_one(server):
    keys = [server.request(name) for name in NAMES[:-1]]
    with pytest.raises(FleetError, match="already pending"):
        server.request(NAMES[-1])
    server.upload(keys[0], 0, b"abcdef")
    server.request(NAMES[-1])
    assert keys[0] not in [file.id for file in server.send_request("files")]
