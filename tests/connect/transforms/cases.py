"""Generates chains of transforms, each with records that mostly fit its configuration. The caller seeds `random`."""

import json
import re
from random import choice, randint, randrange, sample

from records import (
    LOGICAL,
    NAMES,
    TEXTS,
    chance,
    data,
    envelope,
    instant,
    primitive,
    record,
    row,
    some,
    struct,
    typed,
    value,
)

KAFKA = "org.apache.kafka.connect.transforms."
DEBEZIUM = "io.debezium.transforms."
RECORDS = 8
CASTS = ["int8", "int16", "int32", "int64", "float32", "float64", "boolean", "string", "string", "STRING"]
REGEXES = [".*", "(.*)", r"db\.(\w+)\.(.*)_(\d+)", r"(?<first>[^.]+)\.(.*)", "(?i)ORDERS", "o|orders", "(.*?)(s?)",
           r"(?!db)(.+)", r"\Qdb.shop\E(.*)", r"(\p{Alpha}+)"]
REPLACEMENTS = ["all", "$0-x", "$1", "to.$1", "$2.$1", "${first}", r"\$1", "$11", "é-$0"]
PATTERNS = ["yyyy-MM-dd", "yyyyMMdd", "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'", "yyyy-MM-dd HH:mm:ss", "dd/MM/yy", "HH:mm",
            "yyyy-MM-dd'T'HH:mm:ssXXX", "EEE, d MMM yyyy HH:mm:ss Z", "MMMM d, y h:mm a", "YYYY-MM-dd", "YYYY-'W'ww-u",
            "yyyy.DDD", "yyyyMMddHHmmssSSS", "G yyyy k:m:s",
            "EEE MMM dd HH:mm:ss z yyyy", "EEEE dd.MM.yyyy K a X", "yyyy-MM-dd HH:mm:ss.SSSSSS XX"]
LITERALS = ["", "text", "7", "70000", "1.5", "true", "null", "[1, 2]", '{"a": 1}', "2024-02-29", "two words"]


def step(name, config, sided=False):
    """Keys whose value is None are left out. Java's default for nulls is spelled out, since ours differs."""
    config = config | {"replace.null.with.default": config.get("replace.null.with.default") or "true"}
    if sided:
        name += choice(["$Key", "$Value", "$Value"])
    return {"class": name, "config": {key: str(text) for key, text in config.items() if text is not None}}


def maybe(text, probability=0.5):
    return text if chance(probability) else None


def listed(items):
    return choice([",", ", "]).join(items)


def names_of(of):
    return [field["field"] for field in of.get("fields", [])] or NAMES


def path(of):
    """A path of KIP-821 to some field."""
    field = choice(of.get("fields") or [{"field": "a"}])
    own = f"`{field['field']}`" if "." in field["field"] or chance(0.2) else field["field"]
    return f"{own}.{path(field)}" if field.get("fields") or chance(0.05) else own


def reshaping(of):
    """A transform of keys or values that have the schema `of`."""
    names = names_of(of) + ([choice(NAMES)] if chance(0.15) else [])
    picked, nulls = some(names), {"replace.null.with.default": maybe(choice(["true", "false"]))}
    inserted = {f"{what}.field": maybe(choice([what] * 20 + names[:1]) + choice(["", "", "?", "!"]), 0.35)
                for what in ("topic", "partition", "offset", "timestamp", "static")}
    casts = listed(f"{name}:{choice(CASTS)}" for name in picked) if "fields" in of else choice(CASTS)
    name, config = choice([
        ("Cast", {"spec": casts} | nulls),
        ("Cast", {"spec": casts if chance(0.8) else choice(["", "a:bytes", "a:b:c", "int8,a:int8", "long"])}),
        ("ExtractField", {"field": choice(names)} | nulls),
        ("ExtractField", {"field": path(of) + choice([""] * 20 + ["`", ".`a"]), "field.syntax.version": "V2"} | nulls),
        ("Flatten", {"delimiter": maybe(choice(["_", "::", ""]))}),
        ("HeaderFrom", {"fields": listed(picked), "headers": listed(sample(NAMES, len(picked) + chance(0.05))),
                        "operation": choice(["copy", "move"])} | nulls),
        ("HoistField", {"field": maybe(choice(NAMES), 0.95)}),
        ("InsertField", inserted | {"static.value": maybe(choice(TEXTS), 0.95)} | nulls),
        ("MaskField", {"fields": listed(picked),
                       "replacement": maybe(choice(["***", "7", "300", "-1.5", "1e2", "5000000000", ""]))} | nulls),
        ("ReplaceField", {"include": maybe(listed(some(names, 5)), 0.3), "exclude": maybe(listed(picked)),
                          "renames": maybe(listed(f"{old}:{choice([old + '2'] * 9 + ['c', ''])}"
                                                  for old in some(names)))} | nulls),
        ("SetSchemaMetadata", {"schema.name": maybe("shop.Other", 0.7), "schema.version": maybe(7)} | nulls),
    ])
    if chance(0.08):
        return step(KAFKA + "ValueToKey", {"fields": listed(picked)} | nulls)
    return step(KAFKA + name, config, sided=True)


def routing():
    """A transform of topics or headers."""
    name, config = choice([
        ("RegexRouter", {"regex": choice(REGEXES + ["("]), "replacement": choice(REPLACEMENTS + [""])}),
        ("TimestampRouter", {"topic.format": maybe("${timestamp}.${topic}.$1${timestamp}"),
                             "timestamp.format": maybe(choice(PATTERNS + ["W F L LLL YY zzzz ''"]), 0.9)}),
        ("DropHeaders", {"headers": maybe(listed(some(NAMES)), 0.95)}),
        ("InsertHeader", {"header": choice(NAMES), "value.literal": maybe(choice(LITERALS), 0.95)}),
        ("Filter", {}),
    ])
    made = step(KAFKA + name, config)
    if name == "Filter" or chance(0.2):
        name, config = choice([("HasHeaderKey", {"name": choice(NAMES + [""])}), ("RecordIsTombstone", {}),
                               ("TopicNameMatches", {"pattern": choice(REGEXES + ["["])})])
        made["predicate"] = step(f"{KAFKA}predicates.{name}", config)
    return made


def general():
    of = row(2, chance(0.3)) if chance(0.9) else primitive()
    steps = [reshaping(of) if chance(0.7) else routing() for _ in range(choice([1, 1, 1, 2, 3]))]
    schemas = [of] * 6 + [row(2), row(1)]
    return steps, [record(data(it, value(it)), data(it, value(it))) for it in schemas]


def date_text(pattern):
    """A text for the pattern, sometimes out of range, cut short or followed by more."""
    def field(match):
        letters = match[0]
        if letters.startswith("'"):
            return letters.strip("'")
        words = {"MMM": ["Feb", "december"], "MMMM": ["March", "SEP"], "EEE": ["Mon"], "EEEE": ["Friday"],
                 "a": ["AM", "pm"], "G": ["AD", "BC"], "Z": ["+0530", "-0800", "GMT", "GMT+01:00"],
                 "z": ["UTC", "PST", "CEST"], "X": ["Z", "-03"], "XX": ["Z", "+0100"], "XXX": ["Z", "+02:00", "-09:30"]}
        # The offsets of named time zones have changed in the past, which only Java knows.
        years = (1990 if "z" in pattern else 1583, 2100)
        ranges = {"y": years, "Y": years, "M": (1, 13), "d": (0, 31), "D": (1, 366), "w": (1, 52),
                  "u": (1, 7), "H": (0, 24), "k": (1, 24), "h": (1, 12), "K": (0, 11), "S": (0, 10**len(letters) - 1)}
        if letters in words:
            return choice(words[letters])
        return str(randint(*((0, 99) if letters == "yy" else ranges.get(letters[0], (0, 60))))).zfill(len(letters))
    text = re.sub(r"'[^']*'|([A-Za-z])\1*", field, pattern)
    return choice([text] * 8 + [text[:randrange(len(text))], text + " later", " " + text])


def timestamps():
    pattern, is_whole = choice(PATTERNS), chance(0.2)
    config = {"field": None if is_whole else "ts", "format": maybe(choice([pattern] * 30 + ["yyyy-qq", "'"]), 0.95),
              "target.type": choice(["string", "unix", "Date", "Time", "Timestamp"] * 10 + ["date-time"]),
              "unix.precision": maybe(choice(["seconds", "milliseconds", "microseconds", "nanoseconds"])),
              "replace.null.with.default": maybe("false", 0.3)}

    def one():
        logical = [typed(kind, name=LOGICAL + name, version=1)
                   for name, kind in (("Date", "int32"), ("Time", "int32"), ("Timestamp", "int64"))]
        time = choice([typed("string")] * 5 + [typed("int64")] * 2 + logical + [typed("int32")])
        make = (lambda: date_text(pattern)) if time["type"] == "string" else (
            instant if time == typed("int64") else lambda: value(time))
        of = time | {"optional": chance(0.5)} | ({"default": make()} if chance(0.2) else {})
        payload = None if of["optional"] and chance(0.2) else make()
        if is_whole:
            return data(of, payload)
        other = primitive()
        return data(struct({"a": other, "ts": of}, name="shop.Event"), {"a": value(other), "ts": payload})
    return [step(KAFKA + "TimestampConverter", config, sided=True)], [record(one(), one()) for _ in range(RECORDS)]


SOURCE = struct({"db": typed("string"), "table": typed("string"), "ts_ms": typed("int64"), "lsn": typed("int64", True),
                 "snapshot": typed("string", True, name="io.debezium.data.Enum", version=1, default="false")},
                name="io.debezium.connector.postgresql.Source")
TRANSACTION = struct({"id": typed("string"), "total_order": typed("int64")}, True, name="event.block")


def change(table, make_row, operations):
    """A record of Debezium for the table: a change, a tombstone, a heartbeat, or a change without its schema."""
    table = table | {"optional": True, "name": "db.shop.orders.Value"}
    of = struct({"before": table, "after": table, "source": SOURCE, "transaction": TRANSACTION, "op": typed("string"),
                 "ts_ms": typed("int64", True)}, name="db.shop.orders.Envelope", version=2)
    op = choice(operations)
    event = value(of) | {"op": op, "before": make_row() if op == "d" or (op == "u" and chance(0.5)) else None,
                         "after": make_row() if op in "cru" else None}
    beat = struct({"ts_ms": typed("int64")}, name="io.debezium.connector.common.Heartbeat")
    key = struct({"id": typed("int32", default=0)}, name="db.shop.orders.Key")
    content = choice([envelope(of, event)] * 16 + [envelope(None, None), envelope(None, None), envelope(None, event),
                                                   envelope(beat, value(beat))])
    keys = [envelope(key, value(key))] * 18 + [envelope(key | {"optional": True}, None), envelope(typed("string"), "k")]
    return record(choice(keys), content, offset=None)


def changes():
    table = row(1)
    metadata = ["op", "table", "lsn", "ts_ms", "source.ts_ms", "snapshot", "id", "transaction.total_order", "db:base",
                "source.op", "nothing"]
    unwrap = step(DEBEZIUM + "ExtractNewRecordState", {
        "delete.tombstone.handling.mode": maybe(choice(
            ["drop", "tombstone", "rewrite", "rewrite-with-tombstone", "delete-to-tombstone"] * 5 + ["keep"]), 0.8),
        "drop.tombstones": maybe("false", 0.2), "replace.null.with.default": maybe("false", 0.3),
        "add.fields": maybe(listed(some(metadata, 4))), "add.fields.prefix": maybe(choice(["", "m_"]), 0.2),
        "add.headers": maybe(listed(some(metadata, 4))), "add.headers.prefix": maybe(choice(["", "h."]), 0.2),
        "route.by.field": maybe(choice(names_of(table)), 0.15)})
    has_key_regex = chance(0.3)
    route = step(DEBEZIUM + "ByLogicalTableRouter", {
        "topic.regex": choice(REGEXES), "topic.replacement": maybe(choice(REPLACEMENTS), 0.97),
        "key.enforce.uniqueness": maybe("false", 0.3), "key.field.name": maybe(choice(["shard"] * 9 + ["id"]), 0.3),
        "key.field.regex": r".*_(\d+)" if has_key_regex else None,
        "key.field.replacement": maybe("s$1", 0.9) if has_key_regex else None,
        "schema.name.adjustment.mode": maybe(choice(["none", "avro", "avro_unicode"]))})
    steps = choice([[unwrap], [unwrap], [route], [route, unwrap], [unwrap, reshaping(table)]])
    return steps, [change(table, lambda: value(table), "ccruuddt") for _ in range(RECORDS)]


def document(depth=2):
    """A function that makes JSON of one shape."""
    kind = choice(["scalar"] * 4 + ["object", "array"]) if depth else "scalar"
    if kind == "scalar":
        return choice([lambda: choice(TEXTS), lambda: randint(-9, 9), lambda: 2**40, lambda: 1.5, lambda: True])
    if kind == "array":
        element = document(depth - 1)
        return lambda: [element(), element()]
    fields = {name: document(depth - 1) for name in some(NAMES)}
    return lambda: {name: make() for name, make in fields.items()}


def outbox():
    unit = choice(["Timestamp", "MicroTimestamp", "NanoTimestamp"] * 3 + ["Other"])
    table = struct({"id": typed("string", name="io.debezium.data.Uuid", version=1), "aggregatetype": typed("string"),
                    "aggregateid": typed(choice(["string", "int64"]), True), "type": typed("string", True, default="x"),
                    "payload": typed("string", True, name="io.debezium.data.Json", version=1),
                    "at": typed("int64", True, name="io.debezium.time." + unit), "shard": typed("int32", True)})

    def make_row():
        content = {name: document()() for name in some(NAMES)} | choice([{}, {"none": None}, {"empty": []}])
        payloads = [json.dumps(content)] * 8 + [None, " ", "text", "{broken", '{"mixed": [1, "a"]}', '{"n": [1, 1.5]}']
        return value(table) | {"aggregatetype": choice(["Order", "customer.v2", ""]), "payload": choice(payloads),
                               "shard": choice([None, 1, 2])}
    placements = ["type:header", "type:header:eventType", "type:envelope:eventType", "at:envelope", "shard:partition"]
    config = {
        "table.fields.additional.placement": maybe(listed(
            some(placements) + choice([[]] * 12 + [["gone:header"], ["gone:envelope"], ["type"]])), 0.7),
        "table.field.additional.missing": maybe("ignore"), "table.field.event.key": maybe(choice(["id", "gone"]), 0.1),
        "table.field.event.id": maybe("at", 0.1), "table.field.event.payload": maybe("at", 0.1),
        "table.field.event.timestamp": maybe("at", 0.3), "table.field.event.schema.version": maybe("shard", 0.3),
        "table.op.invalid.behavior": maybe(choice(["warn", "error", "fatal"])),
        "table.expand.json.payload": maybe("true"), "table.json.payload.null.behavior": maybe("optional_bytes"),
        "table.json.payload.empty.array.behavior": maybe("optional_string"),
        "route.by.field": maybe("type", 0.1), "route.topic.regex": maybe("(?<routedByValue>[A-Z].*)", 0.2),
        "route.topic.replacement": maybe("${routedByValue}.events"), "route.tombstone.on.empty.payload": maybe("true")}
    changes = [change(table, make_row, "ccccccrudt") for _ in range(RECORDS)]
    return [step(DEBEZIUM + "outbox.EventRouter", config)], changes


def case():
    steps, records = choice([general] * 14 + [timestamps] * 2 + [changes] * 3 + [outbox] * 2)()
    return {"steps": steps, "records": records}
