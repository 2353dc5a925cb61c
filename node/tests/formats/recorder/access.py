"""Users, ACLs, quotas, delegation tokens and the audit log."""

from harness import Broker, TlsBroker, wait_for
from workload import Workload

SCRAM = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"


def write(workload: Workload, broker: Broker) -> None:
    for user in "alice", "bob":
        broker.cli(f"user create {user} --password-file -", stdin=f"password-of-{user}\n")
    broker.cli("user delete bob")

    broker.cli("acl create --principal alice --operation Read,Write --topic ord --prefix")
    broker.cli("acl create --principal alice --operation Read --group billing")
    broker.cli("acl create --principal mallory --operation Write --topic prices --deny --host 192.0.2.1")
    broker.cli("quota set --user alice producer_byte_rate=1000000")
    broker.cli("quota set --client-id reports consumer_byte_rate=2000000")

    password = f"{SCRAM}sasl.username=alice\nsasl.password=password-of-alice\n"
    client_file = broker.dir / "alice.properties"
    client_file.write_text(password)
    address = str(broker.settings["listeners"]).split("SASL_PLAINTEXT://")[1]
    token = broker.cli(f"token create --bootstrap {address} --config {client_file}")
    workload.written["logins"] = [password, SCRAM + token]

    for section, command, count in ("acls", "acl list", 4), ("quotas", "quota list", 2), ("users", "user list", 2):
        workload.written[section] = workload.rows(command)
        assert len(workload.written[section]) >= count, workload.written[section]


def await_audit(workload: Workload) -> None:
    workload.written["audit"] = wait_for("the record of an ACL", lambda: workload.rows("audit --resource billing"))


def administrator(broker: TlsBroker) -> str:
    """Its client properties, with the CA's certificate and without addresses."""
    lines = broker.admin_file.read_text().splitlines(keepends=True)
    return "".join(line for line in lines if not line.startswith(("#", "bootstrap.servers", "highwater.")))
