"""A cluster with Kafka's keys: the listeners CLIENT and BROKER are secured, and CONTROLLER is not."""

from collections.abc import Sequence
from contextlib import ExitStack

from harness import AUTHORIZER, Broker, Proxy, Route, free_ports

# Every record and schema of the checks contains it.
MARKER = "confidential_payload"
OPERATOR = ("operator", "secret")
CREDENTIALS = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": OPERATOR[0],
               "sasl.password": OPERATOR[1]}
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
SMALL = ("num.shards=1", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
SETTINGS = (
    *SMALL,
    AUTHORIZER,
    "super.users=User:operator;User:broker;User:CN=broker",
    "controller.listener.names=CONTROLLER",
    "inter.broker.listener.name=BROKER",
    "listener.name.client.sasl.enabled.mechanisms=PLAIN",
    f'listener.name.client.plain.sasl.jaas.config={PLAIN_MODULE} required user_operator="secret";',
)


def inter_broker_protocol(protocol: str) -> str:
    return f"listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,BROKER:{protocol},CONTROLLER:PLAINTEXT"


def sasl(mechanism: str, user: str = "broker") -> list[str]:
    """The settings of brokers that authenticate to each other with a password."""
    module = PLAIN_MODULE if mechanism == "PLAIN" else SCRAM_MODULE
    entry = f'{module} required username="{user}" password="secret" user_{user}="secret";'
    return [
        inter_broker_protocol("SASL_PLAINTEXT"),
        f"sasl.mechanism.inter.broker.protocol={mechanism}",
        f"listener.name.broker.sasl.enabled.mechanisms={mechanism}",
        f"listener.name.broker.{mechanism.lower()}.sasl.jaas.config={entry}",
    ]


class Node(Broker):
    """The other nodes reach its controller port through `proxy`. Commands run as the operator."""

    def __init__(self, node_id: int, roles: str, settings: Sequence[str], route: Route) -> None:
        super().__init__(*SETTINGS, *settings, f"node.id={node_id}", f"process.roles={roles}")
        self.id = node_id
        self.name = f"node {node_id}"
        self.proxy = Proxy(int(self.internal.rpartition(":")[2]), route)
        self.client_file = self.dir / "client.properties"
        self.client_file.write_text("".join(f"{key}={value}\n" for key, value in CREDENTIALS.items()))

        if roles == "controller":
            # A node rejects the keys of listeners that it does not have.
            self.settings = {key: value for key, value in self.settings.items() if not key.startswith("listener.name.")}
            self.configure(f"listeners=CONTROLLER://{self.internal}", "http.listeners=",
                           f"advertised.listeners=CONTROLLER://{self.proxy.address}")
        else:
            self.configure(f"listeners=CLIENT://{self.bootstrap},CONTROLLER://{self.internal}")
            self.inter_broker = self.add_listener("BROKER")
            self.advertise(self.inter_broker)

    def advertise(self, inter_broker: str) -> None:
        listeners = f"CLIENT://{self.bootstrap},CONTROLLER://{self.proxy.address},BROKER://{inter_broker}"
        self.configure(f"advertised.listeners={listeners}")

    def advertise_closed_port(self) -> None:
        self.advertise(f"127.0.0.1:{free_ports(1)[0]}")

    def client_environment(self) -> dict[str, str]:
        return super().client_environment() | {"HIGHWATER_CLIENT_CONFIG": str(self.client_file)}

    def is_ready(self) -> bool:
        return self.reports_ready()


class Nodes:
    """Three brokers, which are the voters unless there is a separate controller.

    The harness's `Cluster` does not fit, since it observes its brokers without credentials.
    """

    def __init__(self, stack: ExitStack, settings: Sequence[str], has_controller: bool = False) -> None:
        # The bytes of all controller ports.
        self.traffic = bytearray()
        route = Route(observe=self.traffic.extend)

        roles = "broker" if has_controller else "broker,controller"
        self.brokers = [Node(node_id, roles, settings, route) for node_id in (1, 2, 3)]
        controllers = [Node(4, "controller", settings, route)] if has_controller else []
        self.all = controllers + self.brokers
        self.voters = controllers or self.brokers
        self.bootstrap = ",".join(broker.bootstrap for broker in self.brokers)
        self.cli = self.brokers[0].cli

        voters = ",".join(f"{voter.id}@{voter.proxy.address}" for voter in self.voters)
        for node in self.all:
            node.configure(f"controller.quorum.voters={voters}")
            stack.enter_context(node.proxy)
            stack.push(node)

    def start(self) -> None:
        for node in self.all:
            node.launch()
        for node in self.all:
            node.wait_for(f"the start of {node.name}", node.is_ready, node.start_seconds, interval=0.5)

    def wait_until_healthy(self) -> str:
        """Returns the report."""
        return self.cli("cluster health --wait 90 --disk-used-max 100")

    def have_exposed_records(self) -> bool:
        assert self.traffic, "the nodes must reach each other through the proxies"
        return MARKER.encode() in self.traffic
