"""Mechanisms that are easy to get wrong are written once, and the rest of the source uses them."""

from __future__ import annotations

import re

import pytest

from tests.support.source_files import sources

LAUNCHER = "gateway/fleet/releases/launcher.py"  # runs without the package, so it imports none of it

# A pattern, and the files that may match it. The first is the shared module; the others give their reason.
MECHANISMS = {
    r"sys\.executable": (
        "gateway/aio/host/children.py",
        "gateway/cli/run.py",  # re-executes the command line that started it
        "gateway/cli/consoles/console_child_main.py",  # the same
        "gateway/console/handover.py",  # starts a script without any packages
        "gateway/cli/support.py",  # prints the path
        "gateway/config/plugins/installing.py",  # prints the path
        "gateway/features/backup/machine.py",  # checks that the gateway's user may run it
        "gateway/fleet/installer/machine.py",  # chooses among the interpreters of the releases
    ),
    r"create_subprocess_": (
        "gateway/aio/host/children.py",
        "drivers/dicom/host.py",  # the child outlives the call that starts it
        "gateway/api/management/jobs.py",  # a request kills the child's whole process group
    ),
    r"os\.f(?:data)?sync": (
        "gateway/disk/durable.py",
        "gateway/disk/filesystem.py",  # the equivalent for code that tests run on a simulated disk
        LAUNCHER,
    ),
    r"\.dated_ns\b": (
        "gateway/core/batch.py",  # `Batch.time_ns`
        "gateway/pipeline/journal/boots.py",  # sets it
        "gateway/pipeline/delivery/served/relay.py",  # copies it
        "gateway/pipeline/flow/outboxes/server_feed.py",  # copies it to a part of the batch
        "gateway/pipeline/delivery/served/set_aside.py",  # stores it
    ),
    r"grpc\.(?:aio\.)?(?:in)?secure_channel": ("gateway/aio/grpc_channel.py",),
    r"csv\.(?:reader|DictReader)\(": (
        "gateway/core/encoding/csv_reader.py",
        "gateway/kit/messages/text_fields.py",  # one line of limited length
    ),
    r'",;\\t\||";,\\t\||"\\t", "\|"': ("gateway/core/encoding/csv_reader.py",),  # choosing a separator
    r"\\u200b": ("gateway/core/encoding/csv_reader.py",),  # removing invisible characters
    r"(?:import|from) chardet": ("gateway/core/encoding/text_files.py",),
    # it guesses, so only imports use it: a file that a running site reads is never guessed
    r"\bdecode_file\(": (
        "gateway/core/encoding/text_files.py",
        "gateway/api/management/file_inspection.py",
        "gateway/pipeline/plan/tables/tag_sheet.py",
        "gateway/features/consumption/readings_file.py",
        "drivers/bacnet/tools/ede.py",
        "drivers/logix/tools/exports.py",
        "drivers/modbus/tools/importing/table/text_file.py",
        "drivers/s7/tools/importing/importer.py",
        "drivers/slmp/tools/gx_works.py",
    ),
    # portable builds of Python lack these three
    r"os\.posix_spawn": (
        "gateway/aio/host/children.py",
        "gateway/console/holder.py",  # imports nothing of ours, and needs no new session
    ),
    r"memfd_create": ("gateway/disk/memory_file.py",),
    r"os\.RWF_": ("gateway/disk/filesystem.py",),
    r"signal\.SIGTERM\b.*\n.*add_signal_handler": ("gateway/aio/host/process.py",),
    r"[}*]\.jsonl\"": ("gateway/disk/audit/series.py",),
}


@pytest.mark.parametrize("pattern", MECHANISMS)
def test_only_the_shared_module_implements_the_mechanism(pattern: str) -> None:
    allowed = MECHANISMS[pattern]
    users = {name for name, text in sources().items() if re.search(pattern, text)}
    assert users == set(allowed), f"use {allowed[0]}, or list the exception with its reason"


def test_no_encoder_dates_a_value_with_the_uncorrected_time_of_arrival() -> None:
    encoders = ("drivers/", "gateway/uplink/", "gateway/kit/", "gateway/pipeline/translate/")
    uses = {
        name: count
        for name, text in sources().items()
        if name.startswith(encoders) and (count := len(re.findall(r"batch\S*\.received_ns", text)))
    }
    assert uses == {
        "drivers/modbus/polling/long_scan.py": 1,  # sets the time of arrival
        "drivers/sparkplug/tags.py": 1,  # sets the time of arrival
        "gateway/kit/simulate/stations.py": 2,  # a simulated device
        "gateway/pipeline/translate/fields.py": 2,  # the field `received`
        "gateway/uplink/sql/stamps.py": 1,  # finds a row that was written before the correction
        "gateway/uplink/sql/wide_rows.py": 1,  # a key that must not change with the correction
    }, "use `Batch.time_ns`"
