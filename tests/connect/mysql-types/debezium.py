"""Our records equal Debezium's, apart from the differences that the manual lists."""

import re

from envelopes import differences

# Each of these must occur.
KNOWN = [
    r"edges_later .*\[flag\].type: int8, not boolean",
    r"edges_later .*\.flag: 5, not True",
    r"edges_later .*\[real_number\].type: double, not float",
    r"edges_later .*\.real_number: 0.123456789012, not",
    r"edges_keyless_later c \.key: None, not",
    r"edges_unique_later .*\[code\].optional: False, not True",
    r" r .*\.single_digits: 16777215.0, not 16777200.0",
    r" r .*\.(instant_2|now_instant): (\S+?)\.?0+Z, not \2Z",
    r" r .*\.year_0: None, not 10957",
    r"\[varied\].default: it's \\ , not",
    r"\[bytes\].default: (YWIAAA==|61620000), not",
]
KNOWN_BY_SERVER = {
    "MySql": [
        r"\.zero_year: 0, not (2000|1900)",
        r" c .*\.numbers: \[1e100,1.0,0.0000001,12345678.5,0.0001,1e15,-0.0,1e-20,100000000000000.0\], not",
        r' c .*\.numbers: \[1.50,"2024-02-29","-01:02:03.500000","2024-02-29 01:02:03.000000","base64:type15:YWI="\],',
    ],
    "BinlogMariaDb": [
        r"_later .*\[(document|numbers)\].(name|version): absent, not",
        r" c .*\.token: 123e4567-e89b-12d3-a456-426614174000, not 00123e45",
    ],
}
TIMES = ["ts_ms", "ts_us", "ts_ns"]


def compare(server, records):
    found = []
    count = 0
    for (side, mode, table), ours in records.items():
        if side != "ours":
            continue
        javas = records["java", mode, table]
        assert len(ours) == len(javas), f"{mode} {table}: {len(ours)} records, but Debezium has {len(javas)}"
        assert ours or (mode != "usual" and table.startswith("edges")), f"{mode} {table} has no records"
        for one, other in zip(ours, javas, strict=True):
            operation = other["value"]["payload"]["op"] if other["value"] else "tombstone"
            found += differences(without_clock(one), without_clock(other), f"{mode} {table} {operation} ")
        count += len(ours)

    known = KNOWN + KNOWN_BY_SERVER[server]
    unknown = [line for line in dict.fromkeys(found) if not any(re.search(pattern, line) for pattern in known)]
    assert not unknown, "\n".join(unknown)
    absent = [pattern for pattern in known if not any(re.search(pattern, line) for line in found)]
    assert not absent, f"these are no differences any more: {absent}"
    print(f"mysql-types: {count} records of {server} equal Debezium's, with {len(known)} known differences")


def without_clock(record):
    """Replaces the times at which a worker has processed the record, and rounds that of a truncation."""
    if record["value"]:
        payload = record["value"]["payload"]
        for fields in [payload, payload["source"]] if payload["op"] == "r" else [payload]:
            fields.update({name: fields[name] > 0 for name in TIMES})
        if payload["op"] == "t":
            payload["source"]["ts_us"] //= 1000
            payload["source"]["ts_ns"] //= 1_000_000
    return record
