"""Requests from the templates of routes. A new route with a team's resource in its path needs at most a body here."""

import re

from setting import file_sink

# The parameters that name a team's resource.
OWNED = r"\{(subject|context|id|guid|topic_name|consumer_group_id|connector)}"
# The routes whose settings apply to all teams.
SHARED = r" /(config|mode)$|/acls|/broker-configs|/brokers/.*/configs|/admin/loggers|/topics/-/.*/reassignment"


def requests(routes, own, other):
    """For each route that a template suffices for: the request line, the body, and the resource that is denied."""
    values = parameters(other)
    for route in routes:
        if re.search(SHARED, route):
            resource = "cluster"
        elif "{instance}" in route:
            # Each user has its own names for consumer instances.
            resource = None
        elif owned := re.search(OWNED, route):
            resource = str(values[owned[1]]).removesuffix("-value")
        else:
            continue

        unknown = set(re.findall(r"\{(\w+)}", route)) - set(values)
        assert not unknown, f"{route} needs a value for {unknown}"
        line = route.format_map(values)
        if route.endswith("/acls"):
            line += "?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY"
        body = next((body for pattern, body in bodies(own, other) if re.fullmatch(pattern, route)), None)
        yield line, body, resource


def parameters(team):
    return {
        "subject": f"{team.name}-events-value", "context": f".{team.name}", "version": 1,
        "id": team.schema["id"], "guid": team.schema["guid"],
        "topic_name": f"{team.name}-orders", "partition_id": 0, "name": "compression.type",
        "group_name": f"{team.name}-web", "instance": "reader",
        "consumer_group_id": f"{team.name}-readers", "consumer_id": "reader",
        "connector": f"{team.name}-export", "task": 0, "logger": "root",
        "cluster_id": team.platform.cluster_id, "broker_id": 1,
    }


def bodies(own, other):
    """Valid bodies, so that only a permission is missing. The first pattern that matches a route applies."""
    topic = f"{other.name}-orders"
    partition = {"topic": topic, "partition": 0}
    record = {"value": {"type": "STRING", "data": "forged"}}
    acl = {"resource_type": "TOPIC", "resource_name": topic, "pattern_type": "LITERAL", "host": "*",
           "principal": f"User:{own.owner.name}", "operation": "READ", "permission": "ALLOW"}
    return [
        ("POST .*/subjects/.*", {"schema": '"int"'}),
        ("PUT /config.*", {"compatibility": "NONE"}),
        ("PUT /mode.*", {"mode": "READONLY"}),

        ("POST /topics/.*", {"records": [{"value": "YQ=="}]}),
        ("POST .*/subscription", {"topics": [topic]}),
        ("POST .*/(offsets|positions)", {"offsets": [partition | {"offset": 0}]}),
        ("POST /consumers/.*|GET /consumers/.*/offsets", {"partitions": [partition]}),
        ("POST .*/acls", acl),
        ("POST .*/acls:batch", {"data": [acl]}),
        ("PUT .*configs/{name}", {"value": "gzip"}),
        ("POST .*configs:alter", {"data": [{"name": "compression.type", "value": "gzip"}]}),
        ("PATCH .*/{topic_name}", {"partitions_count": 9}),
        ("POST .*/records", record),
        ("POST .*/records:batch", {"entries": [record | {"id": "1"}]}),

        ("PUT /admin/loggers/.*", {"level": "TRACE"}),
        ("(PUT|PATCH) .*/config", lambda user: file_sink(f"{own.name}-orders", f"owners/{user.name}/out.txt")),
        ("PATCH .*/offsets",
         {"offsets": [{"partition": {"kafka_topic": topic, "kafka_partition": 0}, "offset": None}]}),
        ("PUT .*/owner", {"owner": f"User:{own.owner.name}"}),
    ]
