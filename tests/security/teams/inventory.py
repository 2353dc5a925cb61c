"""Every API, route and statement of the product, and the check that the suite leaves none out.

An operation is a pair, such as ("kafka", "Fetch"), ("connect", "GET /connectors") or ("statement", "Listing::Topics").
"""

import json
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]

# The operations that name no team's resource, with the reason.
EXEMPT = [
    ("kafka", "precedes authentication", ["ApiVersions", "SaslHandshake", "SaslAuthenticate"]),
    ("kafka", "has only the brokers' addresses", ["DescribeCluster"]),
    ("registry", "describes the server", [
        "GET /", "POST /", "GET /openapi.json", "GET /schemas/types", "GET /v1/metadata/id",
        "GET /v1/metadata/version"]),
    ("rest", "describes the server or the brokers' addresses", [
        "GET /v3/openapi.json", "GET /brokers", "GET /v3/clusters", "GET /v3/clusters/{cluster_id}",
        "GET /v3/clusters/{cluster_id}/brokers", "GET /v3/clusters/{cluster_id}/brokers/{broker_id}"]),
    ("console", "describes the server", ["GET /console/api/about"]),
    ("console", "has only the caller's own permissions", ["GET /console/api/session", "POST /console/api/permissions"]),
    ("connect", "describes the worker", [
        "GET /", "GET /health", "GET /ready", "GET /openapi.json", "GET /connector-plugins",
        "GET /connector-plugins/{plugin}/config"]),
    ("sql", "describes the server", ["GET /info", "GET /healthcheck", "GET /ready"]),
    ("statement", "describes the server", ["Statement::DescribeFunction", "Listing::Functions", "Listing::Properties"]),
    ("statement", "stays within the session", ["Statement::Set", "Statement::Define", "Listing::Variables"]),
    ("statement", "reads a file of the client", ["Statement::RunScript"]),
    ("statement", "all users may list and use all types", ["Listing::Types"]),
]

# How the text of each variant begins. The server does not report what it has parsed.
SYNTAX = {
    "Statement::Query": "SELECT",
    "Statement::Create": "CREATE (STREAM|TABLE)",
    "Statement::InsertValues": "INSERT .* VALUES",
    "Statement::InsertSelect": "INSERT .* SELECT",
    "Statement::Alter": "ALTER .* ADD COLUMN",
    "Statement::Transfer": "ALTER .* OWNER TO",
    "Statement::Handle": "ALTER QUERY .* (ON ERROR|SKIP RECORD)",
    "Statement::Drop": "DROP (STREAM|TABLE)",
    "Statement::CreateType": "CREATE TYPE",
    "Statement::DropType": "DROP TYPE",
    "Statement::Control": "TERMINATE|PAUSE|RESUME",
    "Statement::Show": "SHOW (?!CONNECTORS)",
    "Statement::Describe": "DESCRIBE (?!STREAMS|TABLES|FUNCTION|CONNECTOR)",
    "Statement::DescribeAll": "DESCRIBE (STREAMS|TABLES)",
    "Statement::Explain": "EXPLAIN",
    "Statement::Print": "PRINT",
    "Statement::Connector": "[A-Z ]+ CONNECTOR",
    "Statement::Assert": "ASSERT",
    "Listing::Sources": "SHOW (STREAMS|TABLES)",
    "Listing::Topics": "SHOW (ALL )?TOPICS",
    "Listing::Queries": "SHOW QUERIES",
    "Connector::Create": "CREATE (SINK|SOURCE) CONNECTOR",
    "Connector::Drop": "DROP CONNECTOR",
    "Connector::Describe": "DESCRIBE CONNECTOR",
    "Connector::List": "SHOW CONNECTORS",
}


def find_in_source(path, pattern):
    found = re.findall(pattern, (ROOT / path).read_text())
    assert found, f"{path} has nothing like {pattern}"
    return found


KAFKA_APIS = {name: int(key) for name, key in find_in_source("lib/wire/src/api.rs", r"(\w+) = (\d+),[^;]*Clients ->")}


class Inventory:
    """The product's operations, and those of them that a checked reply has covered."""

    def __init__(self, platform):
        unknown = set(platform.administration.versions) - set(KAFKA_APIS.values())
        assert not unknown, f"the broker advertises the APIs {unknown}, which were not found in the source"

        self.covered = set()
        self.interfaces = {platform.broker: ["registry", "rest", "console"], platform.connect: ["connect"],
                           platform.sql: ["sql"]}
        self.operations = {
            "kafka": list(KAFKA_APIS),
            "registry": documented_routes(platform.operator, platform.broker, "/openapi.json"),
            "rest": documented_routes(platform.operator, platform.broker, "/v3/openapi.json"),
            "console": console_routes(),
            "connect": documented_routes(platform.operator, platform.connect, "/openapi.json") + worker_routes(),
            "sql": sql_routes(),
            "statement": variants("Statement") + variants("Listing") + variants("Connector"),
        }

    def cover(self, reply):
        if reply.api:
            self.covered.add(("kafka", reply.api))
        if reply.request:
            self.covered.add(self.route_of(*reply.request))
        for variant, pattern in SYNTAX.items():
            if re.match(pattern, reply.statement):
                self.covered.add(("statement", variant))

    def route_of(self, server, line):
        """A literal segment takes precedence over a parameter."""
        matches = [(interface, route) for interface in self.interfaces[server] for route in self.operations[interface]
                   if re.fullmatch(re.sub(r"\{\w+}", "[^/]+", route), line.partition("?")[0])]
        assert matches, f"the product has no route for {line}"
        return min(matches, key=lambda match: match[1].count("{"))

    def check(self):
        existing = {(interface, name) for interface, names in self.operations.items() for name in names}
        exempt = {(interface, name) for interface, _, names in EXEMPT for name in names}
        named = exempt | {("statement", variant) for variant in SYNTAX}
        problems = {
            "needs an attempt, a check of its list, or an entry in EXEMPT": existing - self.covered - exempt,
            "is in inventory.py, but not in the product": named - existing,
            "is in EXEMPT, but has a check": exempt & self.covered,
        }
        lines = [f"{interface}: {name} {problem}" for problem, operations in problems.items()
                 for interface, name in sorted(operations)]
        assert not lines, "\n".join(lines)

        counts = ", ".join(f"{interface} {len(names)}" for interface, names in self.operations.items())
        print(f"ok: {len(self.covered)} operations are checked, and {len(exempt)} exempt ({counts})")


def documented_routes(user, server, path):
    paths = json.loads(user.http(server, f"GET {path}").text)["paths"]
    return [f"{method.upper()} {template}" for template, methods in paths.items() for method in methods]


def console_routes():
    rows = find_in_source("services/console/src/routes.rs", r'route!\(\s*(\w+),?\s+"(.*?)"')
    return [f"{method.upper()} /console/api/{path}" for method, path in rows]


def worker_routes():
    """Those that a worker serves beside its documented API."""
    rows = find_in_source("services/connect/src/server.rs", r'\(Method::(\w+), "(.*?)"\)')
    return [f"{method.upper()} {path}" for method, path in rows]


def sql_routes():
    routes = []
    for method, path in find_in_source("services/sql/src/rest/routes.rs", r'Method::(\w+),\s+"?([^",]+)"?,\s+Route::'):
        if path == "LOOKUP_PATH":
            (path,) = find_in_source("services/sql/src/cluster/lookup.rs", r'LOOKUP_PATH: &str = "(.*)"')
        # A path that ends in a slash takes any rest.
        routes.append(f"{method.upper()} {path}" + (".*" if path.endswith("/") else ""))
    return routes


def variants(enum):
    (body,) = find_in_source("services/sql/syntax/src/ast.rs", rf"(?s)pub enum {enum} \{{(.*?)\n}}")
    return [f"{enum}::{name}" for name in re.findall(r"(?m)^    ([A-Z]\w*)", body)]
