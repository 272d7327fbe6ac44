"""The error that ends a command is its last line of output."""

import io
import logging
import sys
import threading

from gateway.aio.host.log_writer import LineWriter
from gateway.cli.main import _print_error
from tests.support.timeouts import scaled_timeout


def test_queued_log_lines_precede_the_error(monkeypatch):
    may_write, stream = threading.Event(), io.StringIO()

    class LateWriter(LineWriter):
        """A writer whose thread blocks until the first flush."""

        def _write(self, data):
            may_write.wait()
            return super()._write(data)

        def flush(self):
            may_write.set()
            super().flush()

    writer = LateWriter(stream)
    with monkeypatch.context() as patch:
        patch.setattr("gateway.aio.host.log_writer.DRAIN_S", scaled_timeout(10))
        patch.setattr(logging.getLogger(), "handlers", [writer])
        patch.setattr(sys, "stderr", stream)
        writer.emit(logging.makeLogRecord({"msg": "starting"}))
        _print_error("no certificate")
        writer.flush()
    assert stream.getvalue().splitlines() == ["starting", "no certificate"]
