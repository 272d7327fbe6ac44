"""The console's test of a Kafka uplink. It logs in and reads metadata, and creates or writes nothing."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from gateway.config.resolve.topics import render_topic
from gateway.config.site import Site
from gateway.core.contracts.connection_test import WAIT_S, ConnectionTest, Tester, no_claims
from gateway.core.errors import ConfigError, LinkError
from gateway.uplink.kafka.compiled import library_problems, load_credentials
from gateway.uplink.kafka.config import KafkaUplink

if TYPE_CHECKING:  # the running gateway imports this module, and needs no library for that
    from gateway.uplink.kafka.cluster import Cluster


async def _test(test: ConnectionTest) -> None:
    model: KafkaUplink = test.model
    steps, spec = test.steps, test.site.uplinks[test.name]
    steps.begin("Credentials")
    credentials = load_credentials(test.site, spec)
    for problem in (*library_problems(spec), *credentials.problems):
        raise ConfigError(f"{problem.path[-1]}: found {problem.found}, expected {problem.expected}")
    from gateway.uplink.kafka.cluster import Cluster

    cluster = Cluster(
        model, credentials, gateway=test.site.public_name, site=test.site.site, timeout_s=WAIT_S
    )
    try:
        steps.begin("Connect")
        address = await cluster.connect()
        login = f", and logged in as {model.username}" if model.username else ""
        steps.passed(f"connected to {address}{' with TLS' if model.tls else ''}{login}")
        steps.begin("Brokers")
        await _check_brokers(cluster)
        steps.passed(f"reached all brokers that the cluster advertises: {len(cluster.brokers)}")
        await _check_topics(test, cluster)
    finally:
        cluster.close()


async def _check_brokers(cluster: Cluster) -> None:
    for address in cluster.brokers.values():
        try:
            async with asyncio.timeout(WAIT_S):
                await cluster.probe(address)
        except TimeoutError:
            raise LinkError(
                f"{address} (advertised by the cluster): no response within {WAIT_S:g} s"
            ) from None


async def _check_topics(test: ConnectionTest, cluster: Cluster) -> None:
    from gateway.uplink.kafka.sink import describe_topic_error

    if not (topics := _fixed_topics(test.site, test.name)):
        return
    test.steps.begin("Topics")
    if failed := await cluster.refresh(topics):
        test.steps.failed("; ".join(describe_topic_error(*item) for item in sorted(failed.items())))
    else:
        test.steps.passed(f"found {', '.join(topics)}; nothing was written")


def _fixed_topics(site: Site, uplink: str) -> list[str]:
    """Return the topics of an uplink's rules that do not depend on a device or a tag."""
    topics = {rule.model.topic for rule in site.publish if rule.uplink == uplink}
    return sorted(
        render_topic(topic, {"gateway": site.public_name, "site": site.site})
        for topic in topics
        if "{" not in topic.replace("{gateway}", "").replace("{site}", "")
    )


TESTER: Final = Tester(run=_test, claims=no_claims, peer_keys=("brokers", "tls", "ca", "cert", "sasl"))
