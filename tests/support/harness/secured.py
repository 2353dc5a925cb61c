"""Brokers that authenticate their clients and enforce ACLs."""

from pathlib import Path

from .broker import Broker

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"


class SaslBroker(Broker):
    """A broker with passwords and ACLs, but without TLS. Commands run as the first administrator."""

    def __init__(self, *settings: str, binary: str | Path | None = None, folder: Path | None = None) -> None:
        super().__init__(binary=binary, folder=folder)
        self.secure()
        self.configure(*settings)

    def secure(self) -> None:
        self.configure(f"listeners=SASL_PLAINTEXT://{self.bootstrap}", AUTHORIZER)

    @property
    def admin_file(self) -> Path:
        """The client configuration of the first administrator, which the first start writes."""
        return self.data / "admin.properties"

    def client_environment(self) -> dict[str, str]:
        return super().client_environment() | {"HIGHWATER_CLIENT_CONFIG": str(self.admin_file)}

    def is_ready(self) -> bool:
        return self.is_serving() and self.admin_file.exists()

    def grant(self, user: str, acl: str) -> None:
        """The `acl` is an operation with the flags of its resources, such as `Read --topic orders`."""
        self.cli(f"acl create --principal {user} --operation {acl}")

    def revoke(self, user: str, acl: str) -> None:
        self.cli(f"acl delete --principal {user} --operation {acl}")


class TlsBroker(SaslBroker):
    """A broker that is started with `--secure`, and so also has TLS with a CA of its own."""

    def secure(self) -> None:
        self.flags.append("--secure")
        self.registry = f"https://{self.http}"
        self.configure(f"listeners=SASL_SSL://{self.bootstrap},INTERNAL://{self.internal}",
                       f"http.listeners={self.registry}")

    @property
    def ca_file(self) -> Path:
        return self.data / "tls/ca.pem"

    def is_ready(self) -> bool:
        return self.admin_file.exists() and self.run("status", check=False).returncode == 0
