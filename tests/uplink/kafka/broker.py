"""A real Kafka broker on loopback, with an open, a proxied, a SASL and a TLS listener."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from aiokafka import AIOKafkaConsumer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import KafkaError
from aiokafka.protocol.admin import CreateAclsRequest

from gateway.features.demo.ports import free_port
from tests.support.certificates import Authority
from tests.support.peers import require
from tests.system.waiting import Background, until

PASSWORD = "s3cret'pw"
PARTITIONS = 3
_SECURITY = "org.apache.kafka.common.security"


class Kafka:
    """The broker. Tests administer and read it through `port`. Only the user `app` has a password."""

    def __init__(self, folder: Path, background: Background) -> None:
        self._java = ["java", "-Xmx400m", "-XX:TieredStopAtLevel=1", "-cp", f"{require('kafka')}/*"]
        self._folder, self._background = folder, background
        self.port, self.sasl_port, self.tls_port = free_port(), free_port(), free_port()
        self.proxied_port, self.proxy_port = free_port(), free_port()  # the first advertises the second
        self.authority = Authority(folder, "ca")
        self._process: subprocess.Popen[bytes] | None = None
        self._configure()

    def _configure(self) -> None:
        folder, controller = self._folder, free_port()
        cert, key = self.authority.issue("broker")
        (folder / "keystore.pem").write_text(key.read_text() + cert.read_text())
        ports = {"OPEN": self.port, "SASL": self.sasl_port, "TLS": self.tls_port}

        def listeners(**more):
            return ",".join(f"{name}://127.0.0.1:{port}" for name, port in (ports | more).items())

        scram = f"{_SECURITY}.scram.ScramLoginModule required;"
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "log.dirs": folder / "data",
            "controller.quorum.voters": f"1@127.0.0.1:{controller}",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "OPEN",
            "listeners": listeners(PROXIED=self.proxied_port, CONTROLLER=controller),
            "advertised.listeners": listeners(PROXIED=self.proxy_port),
            "listener.security.protocol.map": "OPEN:PLAINTEXT,PROXIED:PLAINTEXT,CONTROLLER:PLAINTEXT,"
            "SASL:SASL_SSL,TLS:SSL",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
            "listener.name.sasl.plain.sasl.jaas.config": f"{_SECURITY}.plain.PlainLoginModule required "
            f'user_app="{PASSWORD}";',
            "listener.name.sasl.scram-sha-512.sasl.jaas.config": scram,
            "listener.name.tls.ssl.client.auth": "required",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": folder / "keystore.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.authority.file,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
            "super.users": "User:ANONYMOUS",
            "auto.create.topics.enable": "false",
            "broker.session.timeout.ms": 3000,
            "broker.heartbeat.interval.ms": 500,
        }
        (folder / "kafka.properties").write_text("".join(f"{k}={v}\n" for k, v in settings.items()))
        storage = [
            "kafka.tools.StorageTool",
            "format",
            "-t",
            "MkU3OEVBNTcwNTJENDM2Qg",
            "-c",
            "kafka.properties",
        ]
        user = ["--add-scram", f"SCRAM-SHA-512=[name=app,password={PASSWORD}]"]
        subprocess.run(
            [*self._java, *storage, *user], cwd=folder, check=True, capture_output=True, timeout=240
        )

    def start(self) -> None:
        """Start the broker and wait until it responds."""
        log_path = self._folder / "kafka.log"
        with log_path.open("ab") as log:
            self._process = process = subprocess.Popen(
                [*self._java, "kafka.Kafka", "kafka.properties"], cwd=self._folder, stdout=log, stderr=log
            )

        def responds():
            assert process.poll() is None, log_path.read_text()
            try:
                return self._admin(lambda admin: admin.describe_cluster())["brokers"]
            except KafkaError:
                return False

        until(responds, "Kafka", within_s=120)

    def kill(self) -> None:
        """Send SIGKILL."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def _admin(self, work):
        async def run():
            admin = AIOKafkaAdminClient(bootstrap_servers=f"127.0.0.1:{self.port}")
            try:
                await admin.start()
                return await work(admin)
            finally:
                await admin.close()

        return self._background.call(run(), within_s=60)

    def create(self, *topics: str) -> None:
        """Create topics, and wait until the broker lists them."""
        self._admin(lambda admin: admin.create_topics([NewTopic(name, PARTITIONS, 1) for name in topics]))
        until(lambda: set(topics) <= set(self._admin(lambda admin: admin.list_topics())), "the topics")

    def limit_size(self, topic: str, size_bytes: int) -> None:
        """Set a topic's `max.message.bytes`, and wait until the broker reports it."""
        resource = ConfigResource(ConfigResourceType.TOPIC, topic, {"max.message.bytes": str(size_bytes)})
        self._admin(lambda admin: admin.alter_configs([resource]))
        expected = f"config_value='{size_bytes}'"
        until(
            lambda: expected in str(self._admin(lambda admin: admin.describe_configs([resource]))), expected
        )

    def reserve(self, topic: str) -> None:
        """Allow only another user to access a topic."""
        request = CreateAclsRequest(
            resource_type=2, resource_name=topic, resource_pattern_type_filter=3, principal="User:other",
            host="*", operation=2, permission_type=3,
        )  # fmt: skip
        self._admin(lambda admin: admin._send_request(request))

    def read(self, topic: str) -> list:
        """Return all messages of a topic, partition by partition, as read by aiokafka's consumer."""

        async def run():
            consumer = AIOKafkaConsumer(
                bootstrap_servers=f"127.0.0.1:{self.port}", auto_offset_reset="earliest", fetch_max_wait_ms=10
            )
            await consumer.start()
            try:
                if topic not in await consumer.topics():
                    return []
                partitions = [TopicPartition(topic, number) for number in range(PARTITIONS)]
                consumer.assign(partitions)
                count, messages = sum((await consumer.end_offsets(partitions)).values()), []
                while len(messages) < count:
                    for fetched in (await consumer.getmany(timeout_ms=1000)).values():
                        messages += fetched
                return sorted(messages, key=lambda message: (message.partition, message.offset))
            finally:
                await asyncio.gather(consumer.stop(), return_exceptions=True)  # it can raise CancelledError

        return self._background.call(run(), within_s=60)


@contextmanager
def kafka_broker(folder: Path) -> Iterator[Kafka]:
    """Run a broker in `folder`."""
    background = Background()
    try:
        kafka = Kafka(folder, background)
        try:
            kafka.start()
            yield kafka
        finally:
            kafka.kill()
    finally:
        background.close()
