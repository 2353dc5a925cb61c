"""The checks, each on a cluster of its own. See `run`."""

import sys
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from certificates import Authority
from expectations import (
    FALLBACK_WARNING,
    Anonymous,
    expect_closed_ports,
    expect_protected_records,
    expect_services,
    negotiate_tls,
)
from harness import TlsBroker, wait_for
from harness.ports import connect
from harness.protocol import fetch_quorum
from load import Load
from nodes import SMALL, Nodes, inter_broker_protocol, sasl


def sasl_plain(stack: ExitStack) -> None:
    nodes = Nodes(stack, sasl("PLAIN"))
    serve_across_restarts(nodes)

    def has_voters(voters: set[int]) -> bool:
        quorum = fetch_quorum(anonymous.bootstrap)
        return quorum is not None and quorum.voters == voters

    anonymous = Anonymous(nodes.brokers[0])
    anonymous.cli("quorum remove 3")
    wait_for("two voters", lambda: has_voters({1, 2}))
    anonymous.cli("quorum add 3")
    wait_for("three voters", lambda: has_voters({1, 2, 3}))


def scram_with_reauthentication_and_a_controller(stack: ExitStack) -> None:
    settings = [*sasl("SCRAM-SHA-256"), "listener.name.broker.connections.max.reauth.ms=2000"]
    serve_across_restarts(Nodes(stack, settings, has_controller=True))


def tls_1_2(stack: ExitStack) -> None:
    serve_with_mutual_tls(stack, "TLSv1.2", has_controller=False)


def tls_1_3_with_a_controller(stack: ExitStack) -> None:
    serve_with_mutual_tls(stack, "TLSv1.3", has_controller=True)


def a_wrong_address_causes_a_fallback(stack: ExitStack) -> None:
    nodes = Nodes(stack, sasl("PLAIN"))
    for broker in nodes.brokers:
        broker.advertise_closed_port()
    serve_by_fallback(nodes, "refused")


def a_user_without_cluster_action_causes_a_fallback(stack: ExitStack) -> None:
    nodes = Nodes(stack, sasl("PLAIN", user="unprivileged"))
    serve_by_fallback(nodes, "brokers need ClusterAction")

    nodes.cli("acl create --principal unprivileged --operation ClusterAction --cluster")
    wait_for("the end of the fallback", lambda: FALLBACK_WARNING not in nodes.wait_until_healthy(), interval=1)


def clients_at_the_connection_limit_do_not_displace_brokers(stack: ExitStack) -> None:
    nodes = Nodes(stack, [*sasl("PLAIN"), "max.connections=20"])
    nodes.start()
    nodes.cli("topic create crowded -p 3 -r 3")
    _, crowded, follower = nodes.brokers

    with ExitStack() as clients:
        for _ in range(20):
            clients.enter_context(connect(crowded.bootstrap, 30))
        assert follower.stop() == 0
        follower.start()
        assert "max.connections=20" in crowded.log()
    assert FALLBACK_WARNING not in nodes.wait_until_healthy()


def the_admin_file_works_without_the_first_broker(stack: ExitStack) -> None:
    first = stack.enter_context(TlsBroker(*SMALL))
    for _ in range(2):
        joining = stack.push(TlsBroker(*SMALL))
        joining.flags = ["--join", first.cli("cluster invite").split()[-1]]
        joining.launch()
        joining.wait_for("the start of a joining broker", joining.reports_ready)
    wait_for("three voters", lambda: first.cli("quorum status --json").count('"voter"') == 2, interval=1)
    assert first.stop() == 0

    # Only the file names the brokers.
    first.client_environment = lambda: {"HIGHWATER_CLIENT_CONFIG": str(first.admin_file)}
    first.cli("topic create notes -r 2")
    first.cli("produce notes", stdin="written\n")
    assert first.cli("consume notes --count 1") == "written\n"


def serve_across_restarts(nodes: Nodes) -> None:
    nodes.start()
    with Load(nodes) as load:
        load.wait_for_progress()
        expect_services(nodes)

        first, second, *_ = nodes.brokers
        for broker, end in (first, first.stop), (second, second.crash):
            end()
            broker.start()
            load.wait_for_progress()
            expect_protected_records(nodes)

        for node in nodes.all:
            node.crash()
        nodes.start()
        load.wait_for_progress()
    expect_protected_records(nodes)


def serve_with_mutual_tls(stack: ExitStack, version: str, has_controller: bool) -> None:
    folder = Path(stack.enter_context(TemporaryDirectory()))
    authority = Authority(folder / "trusted")
    keystore = authority.issue("broker.pem")
    settings = [
        inter_broker_protocol("SSL"),
        f"ssl.keystore.location={keystore}",
        f"ssl.truststore.location={authority.truststore}",
        f"ssl.enabled.protocols={version}",
        "ssl.client.auth=required",
        # A version 1 certificate has no host names.
        "ssl.endpoint.identification.algorithm=",
    ]
    nodes = Nodes(stack, settings, has_controller)
    serve_across_restarts(nodes)

    expired = authority.issue("expired.pem", days_left=-1)
    foreign = Authority(folder / "namesake").issue("foreign.pem")
    for offered, expected in (keystore, version), (expired, None), (foreign, None):
        assert negotiate_tls(nodes.brokers[0], authority.truststore, offered) == expected, offered.name


def serve_by_fallback(nodes: Nodes, reason: str) -> None:
    nodes.start()
    with Load(nodes) as load:
        load.wait_for_progress()
    expect_services(nodes)

    # This shows that `expect_protected_records` can fail.
    assert nodes.have_exposed_records()

    report = nodes.wait_until_healthy()
    for broker in nodes.brokers:
        assert f"broker {broker.id} {FALLBACK_WARNING}" in report, report
        assert reason in broker.log_since_start(), f"{broker.name} has not logged why it falls back"
    expect_closed_ports(nodes)


CHECKS = [sasl_plain, scram_with_reauthentication_and_a_controller, tls_1_2, tls_1_3_with_a_controller,
          a_wrong_address_causes_a_fallback, a_user_without_cluster_action_causes_a_fallback,
          clients_at_the_connection_limit_do_not_displace_brokers, the_admin_file_works_without_the_first_broker]


def has_passed(check: Callable[[ExitStack], None]) -> bool:
    start = time.monotonic()
    try:
        with ExitStack() as stack:
            check(stack)
    except Exception:
        print(f"controller-port: {check.__name__} FAILED\n{traceback.format_exc()}", flush=True)
        return False
    print(f"controller-port: {check.__name__} passed in {time.monotonic() - start:.0f} s", flush=True)
    return True


def main() -> None:
    checks = [check for check in CHECKS if any(word in check.__name__ for word in sys.argv[1:] or [""])]
    assert checks, "no check has such a name"
    sys.exit([has_passed(check) for check in checks].count(False))


if __name__ == "__main__":
    main()
