"""The pools that a user can fill. Each function takes one more item for a user of a team, and keeps it until `held`
is closed. It returns whether the user has got it."""

import itertools

import psycopg
from setting import file_sink

numbers = itertools.count()


def is_served(connection, held):
    held.callback(connection.close)
    response = held.enter_context(connection.getresponse())
    assert response.status in (200, 429, 503), (response.status, response.read())
    return response.status == 200


def consumer_instance(user, team, held):
    broker = user.platform.broker
    name = str(next(numbers))
    held.callback(user.http, broker, f"DELETE /consumers/{team.name}-web/instances/{name}")
    return user.http(broker, f"POST /consumers/{team.name}-web", {"name": name}).status == 200


def produce_stream(user, team, held):
    connection = user.platform.connection(user.platform.broker)
    headers = user.headers() | {"Transfer-Encoding": "chunked"}
    connection.request("POST", f"{user.platform.v3}/topics/{team.name}-scratch/records", b"2\r\n{}\r\n", headers)
    return is_served(connection, held)


def follower(user, team, held):
    # At the end of the log, the response would only begin after an empty fetch.
    line = f"GET /topics/{team.name}-orders/partitions/0/records?follow=true&offset=0"
    return is_served(user.send(user.platform.broker, line), held)


def live_view(user, team, held):
    search = {"topic": f"{team.name}-orders", "from": "live", "limit": 100}
    return is_served(user.send(user.platform.broker, "POST /console/api/search", search), held)


def push_query(user, team, held):
    query = {"sql": f"SELECT * FROM {team.name}_orders EMIT CHANGES;"}
    return is_served(user.send(user.platform.sql, "POST /query-stream", query), held)


def postgres_connection(user, team, held):
    try:
        held.enter_context(user.postgres_connection())
    except psycopg.OperationalError:
        return False
    return True


def connector(user, team, held):
    name = f"{team.name}-{next(numbers)}"
    config = file_sink(f"{team.name}-orders", f"owners/{user.name}/out.txt") | {"tasks.max": "50"}
    held.callback(user.http, user.platform.connect, f"DELETE /connectors/{name}")
    body = {"name": name, "config": config, "initial_state": "STOPPED"}
    return user.http(user.platform.connect, "POST /connectors", body).status == 201


POOLS = [consumer_instance, produce_stream, follower, live_view, postgres_connection, push_query, connector]
