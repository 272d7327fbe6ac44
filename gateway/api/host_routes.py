"""The gateway's built-in routes under `/v1`. `/api/v1` serves some of the same declarations."""

from __future__ import annotations

from gateway.aio.tasks.threads import Worker
from gateway.api.commands import CommandResource
from gateway.api.http_commands import HttpCommands
from gateway.api.lines import network_link_routes
from gateway.api.losses import loss_routes
from gateway.api.monitoring import StatusResource, history_routes
from gateway.api.operators import intervention_routes
from gateway.api.ports import Configuration, Ports
from gateway.api.rejected import rejected_message_routes
from gateway.api.reload import reload_routes
from gateway.api.route import Fallback, Route
from gateway.api.setup_codes import setup_code_route
from gateway.api.tag_access import TagAccess
from gateway.api.web.http_frames import frame_routes
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.delivery.losses import LossRegister
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.status.status import Status


def host_routes(ports: Ports, worker: Worker) -> tuple[Route | Fallback, ...]:
    """Return the routes. `worker` encodes large responses."""
    status = ports.host(Status)
    commands = HttpCommands(ports.host(CommandDispatcher), clock=ports.clock, launch=ports.supervisor.launch)
    return (
        *StatusResource(status, worker).routes(),
        *history_routes(ports.host(HistoryService), worker, lambda: ports.site().time_zone),
        *frame_routes(status),
        *intervention_routes(ports.host(ManualOverrides)),
        *CommandResource(commands).routes(),
        *TagAccess(status, commands, lambda: ports.host(Hub).image, worker).routes(),
        *network_link_routes(ports),
        *rejected_message_routes(ports),
        *loss_routes(ports.host(LossRegister)),
        *reload_routes(ports.host(Configuration), worker),
        setup_code_route(ports.state, worker),
    )
