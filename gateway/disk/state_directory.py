"""The locations of a gateway's configuration and state, and the names of entries in the state directory."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

INSTALLED_CONFIG: Final = Path("/etc/edge-gateway")
INSTALLED_STATE: Final = Path("/var/lib/edge-gateway")
INSTALLED_STORAGE: Final = Path("/var/lib/edge-gateway-storage")
INSTALLED_UPDATES: Final = Path("/var/lib/edge-gateway-updates")
INSTALLED_RUNTIME: Final = Path("/run/edge-gateway")
CONTROL: Final = "control"  # control socket of the running gateway
CONSOLE: Final = "console"  # socket for the console, unless there is a runtime directory
STORE: Final = "store"  # cluster member's socket for local programs; located like the console socket
# files of the storage platform, if it has no state directory of its own
STORAGE_FILES: Final = "storage-files"
CONSOLE_FILES: Final = "console-files"  # the console's certificate, if it has no state directory of its own
JOBS: Final = "jobs"  # results of console jobs that have not been loaded yet
# restore requested in the console, executed at the next start
RESTORE_REQUEST: Final = "restore-request.json"
RESTORE_RESULT: Final = "restore-result.json"  # outcome of the requested restore
RESET_REQUEST: Final = "reset-request"  # requests the privileged part of a factory reset
SESSIONS: Final = "sessions.json"  # login sessions of the console
FIRST_CODE: Final = "first-code.json"  # code for the first administrator's login
TOKENS: Final = "tokens.json"  # access tokens of programs and displays
LOCK: Final = "lock"  # held by the running gateway or by a restore in progress
RESTORE_INTENT: Final = "restore.json"  # exists while a restore moves files into place
STAGED: Final = ".restoring"  # suffix of files staged by a restore
REPLACED_SUFFIX: Final = ".before-"  # suffix, followed by a timestamp, of files that a restore replaced
AUDIT_RESERVE: Final = "audit-reserve"  # reserved space for the document audit on a full disk
JOURNAL: Final = "journal"
HISTORY_LIMITS: Final = "history-limits"  # in the journal directory: the limits that are in force
FIRST_EPOCH: Final = "first-epoch"  # in the journal directory: tells a restore that the journal began anew
SKIPPED_EPOCHS: Final = "skipped-epochs"  # in the journal directory: tells a restore which runs it never had
RENAMED_UPLINKS: Final = "renamed-uplinks"  # the uplink or server for which each backlog waits
EARLIER_TAGS: Final = "earlier-tags"  # the devices and tags as they were when waiting values were accepted
RETAINED: Final = "retained"  # has a file for each MQTT uplink, with its retained topics
WRITTEN_TIMES: Final = "written-times"  # has a file for each InfluxDB uplink, with its last timestamps
HELD_STREAMS: Final = "held-streams"  # the tags that the confirmed rules select, for a probation
LISTENERS: Final = "listeners"  # the sessions of the hosts for which values are kept
PUBLISH_RULES: Final = "publish-rules"  # settings with which the backlog of a removed rule is delivered
SERVED_ADDRESSES: Final = "served-addresses"  # the field point behind each address of a server
SERVED_EVENTS: Final = "served-events"  # events whose address has changed its meaning
BACKLOG_AT_STOP: Final = "backlog-at-stop"  # backlog of each journal directory at shutdown
DOCUMENT_ROUTING: Final = "document-routing"  # lets documents be rerouted after a rollback
LOSSES: Final = "losses"  # data losses that no operator has acknowledged
UNSAVED_LOSSES: Final = "losses-unsaved"  # prefix of the marks of losses that `LOSSES` lacks
UNSAVED_REQUESTS: Final = "requests-unsaved"  # prefix of the marks of webhook requests that are not stored
UNSAVED_ALARMS: Final = "alarms-unsaved"  # marks of alarm changes that may be published but not saved
OWNERLESS: Final = "ownerless"  # how long stored state has been without an owner
OUTLINE: Final = "outline"  # the last active configuration, for the change plan of the next start
PULSES: Final = "pulses"  # ends of pulses that devices have not confirmed
FIRMWARE_UPDATES: Final = "firmware-updates"  # has a file for each board, with its latest update
CONFIGURATION: Final = "configuration"  # drafts and previous configurations
DOCUMENTS: Final = "documents"  # separate journal for documents, inside the journal directory
RESTORED_EPOCH: Final = "restored-epoch"  # in the documents' directory: the first epoch after a restore
PATIENTS: Final = "patients"  # bed and device assignments of patients
FLEET_AGENT: Final = "fleet"  # the fleet agent's key and downloads
FLEET_SERVER: Final = "fleet-server"
FLEET_PROGRAMS: Final = "fleet-programs"  # used if the gateway is not the installed service
FLEET_UPDATES: Final = "fleet-updates"  # used if the gateway is not the installed service
FLEET_SETTINGS: Final = "settings.json"  # settings of the fleet agent and of the fleet server
FLEET_CLOCK_GRACE: Final = "clock-grace"  # in the agent's folder: a copy of `ClockGrace.end_ns`
FEATURES: Final = "features"  # contains a folder for each feature of an installed package
VERSION_CONTROL: Final = frozenset({".git", ".hg", ".svn"})


def state_directory() -> Path:
    """Return the first path in systemd's $STATE_DIRECTORY, or ./state if it is not set."""
    return Path(os.environ.get("STATE_DIRECTORY", "state").split(":")[0])


def default_state_dir(config: Path) -> Path:
    """Return the default state directory for `config`: the installed service's, or `state_directory()`."""
    if "STATE_DIRECTORY" not in os.environ and config.absolute() == INSTALLED_CONFIG:
        return INSTALLED_STATE
    return state_directory()


def is_installed(state: Path) -> bool:
    """Return whether this is the state of the gateway that systemd runs as a service."""
    return state.absolute() == INSTALLED_STATE


def console_socket(state: Path) -> Path:
    """Return the path of the console socket, in systemd's $RUNTIME_DIRECTORY or else in `state`."""
    directory = os.environ.get("RUNTIME_DIRECTORY", "").split(":")[0]
    return Path(directory or state) / CONSOLE


def store_socket(state: Path) -> Path:
    """Return the path of the store socket, which is in the same directory as the console socket."""
    return console_socket(state).with_name(STORE)


def find_console_socket(state: Path | None) -> Path:
    """Return the console socket in `state`.

    If `state` is None, try ./state and then the installed service. If neither has a socket yet, choose
    ./state if that directory exists, because its gateway may still be starting.
    """
    local_socket, installed_socket = (state or Path("state")) / CONSOLE, INSTALLED_RUNTIME / CONSOLE
    if state is not None or local_socket.exists():
        return local_socket
    # unlike Path.exists, this does not raise if the service's directory is inaccessible
    is_service_running = os.access(installed_socket, os.F_OK)
    return local_socket if local_socket.parent.is_dir() and not is_service_running else installed_socket


def console_files(socket: Path) -> Path:
    """Return the console's certificate directory: $STATE_DIRECTORY if set, else a folder next to `socket`."""
    state_dir = os.environ.get("STATE_DIRECTORY", "").split(":")[0]
    return Path(state_dir) if state_dir else socket.with_name(CONSOLE_FILES)


def storage_files(socket: Path) -> Path:
    """Return the storage platform's directory: $STATE_DIRECTORY if set, else next to the console `socket`."""
    state_dir = os.environ.get("STATE_DIRECTORY", "").split(":")[0]
    return Path(state_dir) if state_dir else socket.with_name(STORAGE_FILES)


def storage_dir(state: Path) -> Path:
    """Return the same directory as `storage_files`, given the gateway's state directory."""
    return INSTALLED_STORAGE if is_installed(state) else state / STORAGE_FILES


def configuration_change(state: Path) -> Path:
    """Return the path of the rollback data for a configuration change that is pending confirmation."""
    return state / CONFIGURATION / "change"


def journal_parent_dir(state: Path, configured: str | None) -> Path:
    """Return the parent of the journal directory."""
    return state if configured is None else Path(configured)


def is_backed_up(name: str) -> bool:
    """Return whether a state directory entry is included in backups.

    Fleet membership is not. Nor are the ends of pulses and firmware updates, which a restore would send to
    devices.
    """
    return is_gateway_data(name) and name not in {
        FIRMWARE_UPDATES,
        FLEET_AGENT,
        FLEET_PROGRAMS,
        FLEET_UPDATES,
        PULSES,
        UNSAVED_ALARMS,
    }


def is_gateway_data(name: str) -> bool:
    """Return whether a state directory entry is gateway data, as opposed to a lock, socket or restore
    leftover.
    """
    return (
        name
        not in {
            LOCK,
            CONTROL,
            CONSOLE,
            STORE,
            CONSOLE_FILES,
            STORAGE_FILES,
            SESSIONS,
            FIRST_CODE,
            RESTORE_INTENT,
            RESTORE_RESULT,
            RESET_REQUEST,
            AUDIT_RESERVE,
            BACKLOG_AT_STOP,
            DOCUMENT_ROUTING,
        }
        and STAGED not in name
        and REPLACED_SUFFIX not in name
    )
