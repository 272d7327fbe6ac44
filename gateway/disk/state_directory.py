"""Where a gateway's configuration and state lie, and what in the state is part of it."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

INSTALLED_CONFIG: Final = Path("/etc/edge-gateway")
INSTALLED_STATE: Final = Path("/var/lib/edge-gateway")
INSTALLED_STORAGE: Final = Path("/var/lib/edge-gateway-storage")
INSTALLED_UPDATES: Final = Path("/var/lib/edge-gateway-updates")
INSTALLED_RUNTIME: Final = Path("/run/edge-gateway")
CONTROL: Final = "control"  # the socket of the gateway that runs
CONSOLE: Final = "console"  # its socket for the console, unless there is a directory for sockets
STORE: Final = "store"  # socket of the cluster's member for programs on this machine, as above
STORAGE_FILES: Final = "storage-files"  # of the storage platform, where it has no state of its own
CONSOLE_FILES: Final = "console-files"  # its certificate, where it has no state of its own
JOBS: Final = "jobs"  # what the console has made and not loaded yet
RESTORE_REQUEST: Final = "restore-request.json"  # of the console, for the next start
RESTORE_RESULT: Final = "restore-result.json"  # what became of it, for who asked
RESET_REQUEST: Final = "reset-request"  # asks root for its part of a factory reset
SESSIONS: Final = "sessions.json"  # who is logged in to the console
FIRST_CODE: Final = "first-code.json"  # with which the first administrator comes in
TOKENS: Final = "tokens.json"  # of programs and displays
LOCK: Final = "lock"  # held by the gateway that runs, by a restore while it works
INTENT: Final = "restore.json"  # there while a restore puts things in their places
STAGED: Final = ".restoring"  # suffix of what a restore prepares
ASIDE: Final = ".before-"  # suffix, with a time behind it, of what a restore replaced
AUDIT_RESERVE: Final = "audit-reserve"  # space for the audit of documents on a full disk
JOURNAL: Final = "journal"
RENAMED_UPLINKS: Final = "renamed-uplinks"  # which rules take over the backlog of which others
BACKLOG_AT_STOP: Final = "backlog-at-stop"  # what waits in which journal directory
DOCUMENT_ROUTING: Final = "document-routing"  # lets documents follow a rollback
CONFIGURATION: Final = "configuration"  # drafts, and the configurations of before
DOCUMENTS: Final = "documents"  # in the journal's directory: a journal of its own
PATIENTS: Final = "patients"  # who lies where, and who had which device
FLEET_AGENT: Final = "fleet"  # the agent's key, and what it has fetched
FLEET_SERVER: Final = "fleet-server"
FLEET_PROGRAMS: Final = "fleet-programs"  # of a gateway that is not the installed service
FLEET_UPDATES: Final = "fleet-updates"  # as above
FLEET_SETTINGS: Final = "settings.json"  # of the agent and of the fleet server
FEATURES: Final = "features"  # has a folder for each feature of an installed package
VERSION_CONTROL: Final = frozenset({".git", ".hg", ".svn"})


def state_directory() -> Path:
    """$STATE_DIRECTORY as systemd sets it (the first of several), else ./state."""
    return Path(os.environ.get("STATE_DIRECTORY", "state").split(":")[0])


def usual_state(config: Path) -> Path:
    """As `state_directory`; for the configuration of an installed service the service's."""
    if "STATE_DIRECTORY" not in os.environ and config.absolute() == INSTALLED_CONFIG:
        return INSTALLED_STATE
    return state_directory()


def is_installed(state: Path) -> bool:
    """Return whether this is the state of the gateway that systemd runs as a service."""
    return state.absolute() == INSTALLED_STATE


def console_socket(state: Path) -> Path:
    """Where gateway and console meet: in $RUNTIME_DIRECTORY as systemd sets it, else in the state."""
    directory = os.environ.get("RUNTIME_DIRECTORY", "").split(":")[0]
    return Path(directory or state) / CONSOLE


def store_socket(state: Path) -> Path:
    """Beside that of the console."""
    return console_socket(state).with_name(STORE)


def find_console_socket(state: Path | None) -> Path:
    """Of the gateway with this state; without one of this directory's gateway, else of the installed one."""
    own = (state or Path("state")) / CONSOLE
    return own if state is not None or own.exists() else INSTALLED_RUNTIME / CONSOLE


def console_files(socket: Path) -> Path:
    """Where the console keeps its certificate: its own state as systemd sets it, else beside the socket."""
    own = os.environ.get("STATE_DIRECTORY", "").split(":")[0]
    return Path(own) if own else socket.with_name(CONSOLE_FILES)


def storage_files(socket: Path) -> Path:
    """As `console_files`, for the storage platform. `socket`: that of the console."""
    own = os.environ.get("STATE_DIRECTORY", "").split(":")[0]
    return Path(own) if own else socket.with_name(STORAGE_FILES)


def storage_home(state: Path) -> Path:
    """What `storage_files` says, for somebody who knows the gateway's state."""
    return INSTALLED_STORAGE if is_installed(state) else state / STORAGE_FILES


def configuration_change(state: Path) -> Path:
    """The way back from a change of the configuration that nobody has confirmed."""
    return state / CONFIGURATION / "change"


def journal_home(state: Path, configured: str | None) -> Path:
    """The directory in which the directory of the journal lies."""
    return state if configured is None else Path(configured)


def is_backed_up(name: str) -> bool:
    """Whether an entry of the state directory is saved and restored. Membership in a fleet is not."""
    return is_ours(name) and name not in {FLEET_AGENT, FLEET_PROGRAMS, FLEET_UPDATES}


def is_ours(name: str) -> bool:
    """Whether an entry of the state directory is data: no lock or socket, no trace of a restore."""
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
            INTENT,
            RESTORE_RESULT,
            RESET_REQUEST,
            AUDIT_RESERVE,
            BACKLOG_AT_STOP,
            DOCUMENT_ROUTING,
        }
        and STAGED not in name
        and ASIDE not in name
    )
