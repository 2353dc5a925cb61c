"""Facts from a source tree: the manual's tables, which `cargo test` compares with the code, routes and the chart."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import yaml

KEY_PAGES = {
    "configuration.md": "broker",
    "connect/keys.md": "connect",
    "connect/connector-keys.md": "connector",
    "sql/servers.md": "sql",
    "streams/operation.md": "streams",
}
METRIC_PAGES = ["metrics.md", "connect/workers.md", "sql/servers.md", "streams/operation.md"]
# The sections whose keys are set elsewhere than the others of their page.
KEY_SECTIONS = {"Topics": "topic", "Groups": "group", "Workers": "worker", "Sources": "source", "Sinks": "sink"}


def facts(source: Path) -> Iterator[str]:
    for extractor in (keys, apis, metrics, functions, routes, chart):
        yield from extractor(source)


def keys(source: Path) -> Iterator[str]:
    for page, page_scope in KEY_PAGES.items():
        common_keys: dict[str, str] = {}
        for section in read(source, f"docs/{page}").split("\n## "):
            heading = section.partition("\n")[0]
            # These keys belong to the later sections that link to them.
            if heading.startswith("Common keys of "):
                common_keys[heading.lower().replace(" ", "-")] = section
                continue

            linked = [common_keys[anchor] for anchor in re.findall(r"\(#(common-keys-of-.+?)\)", section)]
            classes = quoted(heading) + re.findall(r"`(\S+)` has the same keys", section)
            scopes = [".".join(re.findall(r"^io\.\w+|\w+$", name)) for name in classes]
            yield from (f"connector {name}" for name in classes)
            for scope in scopes or [KEY_SECTIONS.get(heading, page_scope)]:
                yield from section_keys(scope, "\n".join([section, *linked]))


def section_keys(scope: str, section: str) -> Iterator[str]:
    for names, default, *_ in rows(section, "key | default"):
        if default == "rejected":
            continue
        # Such a key may get a default later.
        value = "" if default in ("required", "ignored") else f" = {default.replace('`', '') or 'unset'}"
        yield from (f"key {scope} {name}{value}" for name in quoted(names))

    for names, *_ in rows(section, "keys | accepted values"):
        yield from (f"key {scope} {name}" for name in quoted(names))


def apis(source: Path) -> Iterator[str]:
    for name, _key, versions in rows(read(source, "docs/protocol.md"), "api | key | versions"):
        first, last = map(int, versions.split("–"))
        yield from (f"api {name} {version}" for version in range(first, last + 1))


def metrics(source: Path) -> Iterator[str]:
    text = read(source / "docs", *METRIC_PAGES)
    for names, _meaning in rows(text, "metric | meaning"):
        yield from (f"metric {name}" for name in quoted(names))
    for cell, metric_type, labels, *_ in rows(text, "metric | type | labels"):
        (name,) = quoted(cell)
        yield f"metric {name} = {metric_type}"
        yield from (f"metric {name} label {label}" for label in re.findall(r"\w+", labels))


def functions(source: Path) -> Iterator[str]:
    for names, signatures, *_ in rows(read(source, "docs/sql/functions.md"), "name | signatures"):
        for name in quoted(names):
            yield from (f"function {name} {signature}" for signature in quoted(signatures))
    for _purpose, *cells in rows(read(source, "docs/sql/postgres-functions.md"), "purpose"):
        yield from (f"function postgres {name}" for name in quoted(" ".join(cells)) if name.isidentifier())


def routes(source: Path) -> Iterator[str]:
    """The routes of the services that have no OpenAPI document."""
    sql = read(source, "services/sql/src/rest/routes.rs")
    for method, path in re.findall(r'\(Method::(\w+), "(.*?)", Route::', sql):
        yield f"route sql {method.upper()} {path}"
    for method, path in re.findall(r'route!\((\w+) "(.*?)"', read(source, "services/console/src/routes.rs")):
        yield f"route console {method.upper()} /console/api/{path}"


def chart(source: Path) -> Iterator[str]:
    return chart_values("", yaml.safe_load(read(source, "packaging/helm/values.yaml")) or {})


def chart_values(prefix: str, values: dict) -> Iterator[str]:
    for name, value in values.items():
        if isinstance(value, dict) and value:
            yield from chart_values(f"{prefix}{name}.", value)
        elif name == "image":
            # Its default has the version.
            yield f"chart {prefix}{name}"
        else:
            yield f"chart {prefix}{name} = {json.dumps(value)}"


def read(folder: Path, *names: str) -> str:
    return "\n".join((folder / name).read_text() for name in names)


def rows(text: str, head: str) -> Iterator[list[str]]:
    """The cells of each row of the Markdown tables whose first columns are `head`."""
    for body in re.findall(rf"^\| {re.escape(head)} \|.*\n.*\n((?:\|.*\n?)+)", text, re.M | re.I):
        for line in body.splitlines():
            yield [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


def quoted(text: str) -> list[str]:
    return re.findall(r"`(.+?)`", text)
