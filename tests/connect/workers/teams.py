"""A secured broker and a worker, for the tests of owners. A user may use the topics, groups and
connectors whose names start with its team's."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import requests
from harness import SaslBroker, wait_for
from servers import Worker

Config = dict[str, Any]
TEXT = "org.apache.kafka.connect.storage.StringConverter"
CONVERTERS = {"key.converter": TEXT, "value.converter": TEXT}
TEAMS = {"alice": "shop", "carol": "shop", "bob": "bank"}
TASKS_MAX = 12
VARIABLES = {"OWNER_alice__PIN": "pin-of-alice", "OWNER_bob__PIN": "pin-of-bob", "SHARED_PIN": "pin-of-nobody"}


class TeamsBroker(SaslBroker):
    def __init__(self) -> None:
        super().__init__("metrics.listener=", "num.shards=1", "offsets.topic.num.partitions=1")
        self.passwords: dict[str, str] = {}

    def add_user(self, name: str, *acls: str) -> None:
        self.passwords[name] = self.cli(f"user create {name}").strip()
        for acl in acls:
            self.grant(name, acl)

    def topics(self) -> list[str]:
        return [line.split()[0] for line in self.cli("topic list").splitlines()]

    def values(self, topic: str) -> list[str]:
        if topic not in self.topics():
            return []
        return self.cli(f"consume {topic} --from earliest --exit-at-end --read-committed").splitlines()

    def call_registry(self, method: str, path: str, body: object = None) -> Any:
        login = ("root", self.passwords["root"])
        response = requests.request(method, self.registry + path, json=body, auth=login, timeout=60)
        assert response.ok, response.text
        return response.json()


class SharedWorker(Worker):
    def __init__(self, broker: TeamsBroker, keys: Config | None = None, group: str = "connect") -> None:
        self.broker = broker
        settings = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "worker",
            "sasl.password": broker.passwords["worker"],
            "value.converter": "io.confluent.connect.avro.AvroConverter",
            "value.converter.schema.registry.url": broker.registry,
            "value.converter.basic.auth.credentials.source": "USER_INFO",
            "value.converter.basic.auth.user.info": f"worker:{broker.passwords['worker']}",
            "highwater.http.url": broker.registry,
            "config.providers": "file,dir,env",
            "config.providers.file.param.allowed.paths": "secrets",
            "config.providers.dir.param.allowed.paths": "secrets",
            "config.providers.env.param.allowlist.pattern": ".*PIN",
            "connect.owner.tasks.max": TASKS_MAX,
            "connect.allowed.hosts": "127.0.0.1,localhost",
            "log.format": "json",
        }
        super().__init__(broker.bootstrap, settings | (keys or {}), group)
        self.environment = VARIABLES

    def request(self, method: str, path: str, body: object = None, user: str = "root") -> requests.Response:
        login = (user, self.broker.passwords[user])
        return requests.request(method, self.url + path, json=body, auth=login, timeout=120)

    def expect(self, status: int, user: str, route: str, body: object = None) -> Any:
        method, path = route.split()
        response = self.request(method, path, body, user)
        assert response.status_code == status, (user, route, body, response.status_code, response.text)
        return response.json() if response.content else None

    def create(self, user: str, name: str, config: Config, status: int = 201) -> Any:
        return self.expect(status, user, "POST /connectors", {"name": name, "config": config})

    def wait_for_pause(self, name: str, reason: str, seconds: int = 60) -> None:
        def is_paused() -> bool:
            tasks = self.status(name)["tasks"]
            return bool(tasks) and all(task["state"] == "PAUSED" and reason in json.dumps(task) for task in tasks)

        wait_for(lambda: f"pause for {reason} in {self.status(name)}", is_paused, seconds)

    def append(self, path: str, text: str) -> Path:
        file: Path = self.dir / path
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("a") as opened:
            opened.write(text)
        return file

    def lines(self, path: str) -> list[str]:
        file: Path = self.dir / path
        return file.read_text().splitlines() if file.exists() else []

    def wait_for_lines(self, path: str, expected: list[str]) -> None:
        wait_for(lambda: f"{expected} in {path}, but {self.lines(path)}", lambda: self.lines(path) == expected)

    def wait_for_audit(self, *words: str) -> None:
        def is_logged() -> bool:
            return any(all(word in line for word in ("audit", *words)) for line in self.log().splitlines())

        wait_for(f"audit record with {words}", is_logged)


def sink(topics: str, file: str) -> Config:
    return {"connector.class": "FileStreamSink", "topics": topics, "file": file} | CONVERTERS


def source(file: str, topic: str) -> Config:
    return {"connector.class": "FileStreamSource", "topic": topic, "file": file} | CONVERTERS


def transform(kind: str, **keys: str) -> Config:
    keys["type"] = f"org.apache.kafka.connect.transforms.{kind}"
    return {"transforms": "only"} | {f"transforms.only.{key}": value for key, value in keys.items()}


@contextmanager
def shared_worker() -> Iterator[SharedWorker]:
    with TeamsBroker() as broker:
        everything = "all --topic * --group * --transactional-id *"
        broker.add_user("root", f"{everything} --cluster")
        broker.add_user("worker", everything, "describe --cluster")
        for user, team in TEAMS.items():
            broker.add_user(user, f"all --prefix --topic {team} --group {team}", f"alter --prefix --connector {team}")
        with SharedWorker(broker) as worker:
            yield worker
