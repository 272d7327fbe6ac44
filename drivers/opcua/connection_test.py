"""The console's test of an OPC UA link: open a session at each URL, and read some tags of each device."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from drivers.opcua.client.finding.numeric_nodes import followed_address
from drivers.opcua.client.link import OpcUaDevice, OpcUaLink, OpcUaTag
from gateway.aio.connection_steps import step_listen
from gateway.config.site import DeviceSpec
from gateway.core.contracts.connection_test import WAIT_S, ConnectionTest, Tester, no_claims
from gateway.core.errors import LinkError
from gateway.core.formatting import format_count

if TYPE_CHECKING:  # they import asyncua
    from drivers.opcua.client.connection.session import ServerSession

TAGS_MAX: Final = 10  # read for each device
_LOGIN_ERRORS: Final = ("BadUserAccessDenied", "BadIdentityToken")
_DISTRUST_ERRORS: Final = ("BadSecurityChecksFailed", "BadCertificate")


async def _test_client(test: ConnectionTest) -> None:
    from drivers.opcua.client.connection.connecting import open_session
    from drivers.opcua.client.connection.left_session import LeftSession
    from drivers.opcua.client.connection.trust import ServerTrust
    from drivers.opcua.security.certificates import FOLDER

    link: OpcUaLink = test.model
    steps, folder = test.steps, test.state / FOLDER / test.name
    trust, devices = ServerTrust(folder, test.clock, pins=False), test.devices
    timeout_ns = min(link.timeout_ns, round(WAIT_S * 1e9))
    for url in (link.url, *link.standby):
        steps.begin(f"Session ({url})" if link.standby else "Session")
        single = link.model_copy(update={"url": url, "standby": [], "timeout_ns": timeout_ns})
        try:
            async with open_session(single, trust, LeftSession()) as session:
                user = link.username or ("its certificate" if link.cert else "anonymous")
                steps.passed(f"logged in at {url} as {user}, with security: {link.security}")
                for device in devices:
                    steps.begin(f"Device {device.name}")
                    await _read_tags(test, session, device)
                devices = ()
        except LinkError as error:
            reason = str(error)
            if any(code in reason for code in _LOGIN_ERRORS):
                reason += ": the server rejected the login: check username and password_file"
            elif any(code in reason for code in _DISTRUST_ERRORS):
                reason += f": add {folder / 'own' / 'certificate.der'} to the server's trusted certificates"
            steps.failed(reason)


async def _read_tags(test: ConnectionTest, session: ServerSession, device: DeviceSpec) -> None:
    from drivers.opcua.client.addressing.node_source import UnknownNodeError
    from drivers.opcua.client.addressing.nodes import NodeFinder
    from drivers.opcua.wire.status_codes import name_of

    assert isinstance(device.model, OpcUaDevice)
    root, finder = device.model.root, await NodeFinder.open(session)
    models = ((name, tag.model) for name, tag in device.tags.items())
    variables = [
        (name, followed_address(model))
        for name, model in itertools.islice(models, TAGS_MAX)
        if isinstance(model, OpcUaTag) and model.place()  # neither a method nor events
    ]
    subject = "root"
    try:
        if root is not None:
            (browse_name,) = await session.read([await finder.find(root)], attribute=3)
            if browse_name.status >> 31:
                raise UnknownNodeError(name_of(browse_name.status))
        for name, address in variables:
            subject = f"the tag {name}"
            (value,) = await session.read([await finder.find(address, root)])
            if value.status >> 31:
                raise UnknownNodeError(name_of(value.status))
    except UnknownNodeError as error:
        test.steps.failed(f"cannot read {subject}: {error}")
    else:
        read = f"read {format_count(len(variables), 'tag')}"
        test.steps.passed(read if variables else "the server's address space can be read")


async def _test_server(test: ConnectionTest) -> None:
    await step_listen(test, test.model.listen)


# A server that has no free session rejects the new one; it does not close an active one.
CLIENT: Final = Tester(
    run=_test_client,
    claims=no_claims,
    peer_keys=("url", "standby", "security", "policy", "expired_certificate", "cert"),
    trusts_by_name=True,
)
SERVER: Final = Tester(run=_test_server, sends_secrets=False)
