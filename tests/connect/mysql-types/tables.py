"""The tables that are captured. Each column has a name, a definition, and SQL for its values."""

DOCUMENT = r"""'{"b": [1, -70000, 2.5, true, null, 18446744073709551615], "a": {"ä\\"": "x\\n\\u001f/ 😀"}, "c": []}'"""
COMMON = {
    "tiny": ("TINYINT", "-128", "127"),
    "tiny_1": ("TINYINT(1)", "1", "5"),
    "tiny_u": ("TINYINT UNSIGNED", "255", "0"),
    "small": ("SMALLINT", "-32768", "32767"),
    "small_u": ("SMALLINT UNSIGNED", "65535"),
    "medium": ("MEDIUMINT", "-8388608", "8388607", "-1"),
    "medium_u": ("MEDIUMINT UNSIGNED", "16777215"),
    "normal": ("INTEGER", "-2147483648", "2147483647"),
    "normal_u": ("INT UNSIGNED", "4294967295"),
    "filled": ("INT(8) UNSIGNED ZEROFILL", "42"),
    "big": ("BIGINT", "-9223372036854775808", "9223372036854775807"),
    "big_u": ("BIGINT UNSIGNED", "9223372036854775807"),
    "single": ("FLOAT", "0.1", "-3e38"),
    "single_scale": ("FLOAT(7,3)", "12.5"),
    "single_30": ("FLOAT(30)", "0.1"),
    "twice": ("DOUBLE PRECISION", "0.30000000000000004", "-1e308"),
    "twice_scale": ("DOUBLE(10,2)", "1.25"),
    "money": ("DECIMAL(12,2)", "1.5", "-9999999999.99", "0"),
    "whole": ("NUMERIC", "1234567890"),
    "fraction": ("DECIMAL(10,10)", "-0.0000000001"),
    "huge": ("DECIMAL(65,30)", f"-{'12345' * 7}.{'678901' * 5}", "1"),
    "bit_1": ("BIT", "b'1'", "b'0'"),
    "bit_12": ("BIT(12)", "b'101000000011'", "1", "0"),
    "bit_64": ("BIT(64)", "b'101'", "18446744073709551615"),
    "fixed": ("CHAR(5)", "'ab'", "'a  '", "''"),
    "fixed_long": ("CHAR(255)", "'ü'", "REPEAT('😀', 255)"),
    "national": ("NATIONAL VARCHAR(9)", "'größe'"),
    "varied": ("VARCHAR(300)", r"'it''s \\ '", "'😀'", "''"),
    "western": ("VARCHAR(9) CHARACTER SET latin1", "'é€'"),
    "cyrillic": ("VARCHAR(9) COLLATE cp1251_bin", "'да'"),
    "bytes": ("BINARY(4)", "'ab'", "x'00ff0000'"),
    "bytes_varied": ("VARBINARY(9)", "'ab'", "x'fbff00'", "''"),
    "choice": ("ENUM('s', 'größer', 'x l')", "'größer'", "'x l'"),
    "choices": ("SET('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i')", "'a,i'", "''"),
    "day": ("DATE", "'2024-02-29'", "'1000-01-01'", "'9999-12-31'"),
    "time_0": ("TIME", "'13:05:09'", "'00:00:00'"),
    "time_3": ("TIME(3)", "'23:59:59.999'"),
    "time_6": ("TIME(6)", "'01:02:03.000004'"),
    "local_0": ("DATETIME", "'2024-02-29 13:05:00'", "'1700-01-01 00:00:00'"),
    "local_3": ("DATETIME(3)", "'1969-12-31 23:59:59.990'"),
    "local_6": ("DATETIME(6)", "'2200-01-02 03:04:05.678901'", "'1969-12-31 23:59:59.999999'"),
    "instant_0": ("TIMESTAMP", "'2024-02-29 13:05:00'", "'1970-01-01 00:00:01'"),
    "instant_2": ("TIMESTAMP(2)", "'2024-02-29 13:05:00.10'", "'2024-02-29 13:05:00'"),
    "instant_6": ("TIMESTAMP(6)", "'2038-01-19 03:14:07.999999'"),
    "vintage": ("YEAR", "2024", "1901", "2155"),
}
WITHOUT_DEFAULT = {
    "text_tiny": ("TINYTEXT", "'a'"),
    "text_long": ("LONGTEXT", "REPEAT('ü', 300)", "''"),
    "text_wide": ("TEXT CHARACTER SET utf16", "'a😀'"),
    "text_chinese": ("TEXT CHARACTER SET gbk", "'中文'"),
    "blob_medium": ("MEDIUMBLOB", "x'00ff'", "''"),
    "document": ("JSON", DOCUMENT, "'null'", """'"text"'"""),
    "place": ("POINT", "ST_GeomFromText('POINT(1.5 -2)')", "ST_GeomFromText('POINT(1 2)', 3857)"),
    "shape": ("GEOMETRY", "ST_GeomFromText('LINESTRING(0 0, 1 1)', 3857)", "ST_GeomFromText('POINT(1 2)')"),
    "area": ("POLYGON", "ST_GeomFromText('POLYGON((0 0, 1 0, 1 1, 0 0))')"),
}
EDGES = {
    "flag": ("BOOLEAN DEFAULT TRUE", "TRUE", "FALSE", "5"),
    "real_number": ("REAL", "0.123456789012"),
    "single_digits": ("FLOAT", "16777215"),
    "single_rounded": ("FLOAT(7,3)", "0.1"),
    "single_default": ("FLOAT(7,3) DEFAULT 0.1",),
    "counter": ("BIGINT NOT NULL AUTO_INCREMENT, KEY (counter)", "5"),
    "year_0": ("DATE", "'0000-01-01'"),
    "zero_day": ("DATE", "'0000-00-00'"),
    "zero_day_required": ("DATE NOT NULL DEFAULT '0000-00-00'", "'0000-00-00'"),
    "zero_day_default": ("DATE NOT NULL DEFAULT '2020-01-01'", "'0000-00-00'"),
    "zero_local": ("DATETIME DEFAULT '0000-00-00 00:00:00'", "'0000-00-00 00:00:00'"),
    "zero_local_required": ("DATETIME NOT NULL", "'0000-00-00 00:00:00'"),
    "zero_instant": ("TIMESTAMP NULL", "0"),
    "zero_instant_required": ("TIMESTAMP(3) NOT NULL DEFAULT 0", "0"),
    "early_day": ("DATE", "'0001-01-01'", "'0070-01-01'", "'0100-01-01'"),
    "early_local": ("DATETIME", "'0001-01-01 00:00:00'", "'9999-12-31 23:59:59'"),
    "duration": ("TIME", "'838:59:59'", "'-838:59:59'", "'-00:00:01'"),
    "duration_2": ("TIME(2)", "'-00:00:00.01'", "'-01:02:03.50'"),
    "duration_4": ("TIME(4)", "'-00:00:01.0001'"),
    "duration_6": ("TIME(6)", "'-100:00:00.000001'"),
    "now_local": ("DATETIME(6) NULL DEFAULT NOW(6)", "'2024-01-01'"),
    "now_instant": ("TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3)", "'2024-01-01'"),
    "computed_default": ("INT DEFAULT (1 + 2)", "7"),
    "computed": ("INT AS (computed_default * 2) VIRTUAL", "DEFAULT"),
    "hidden": ("INT INVISIBLE", "3"),
    "odd_choice": ("ENUM('a,b', 'it''s')", "'a,b'", "'it''s'", "'invalid'"),
    "numbers": ("JSON", "'[1e100, 1.0, 1e-7, 12345678.5, 0.0001, 1e15, -0.0, 1e-20, 1e14]'",
                "JSON_ARRAY(1.50, DATE'2024-02-29', TIME'-01:02:03.5', TIMESTAMP'2024-02-29 01:02:03', x'6162')",
                "JSON_OBJECT('a', REPEAT('a', 70000), 'b', CAST(70000 AS SIGNED))"),
}
OWN = {
    # Debezium's snapshot of MariaDB fails at the year 0.
    "MySql": {"embedding": ("VECTOR(3)", "STRING_TO_VECTOR('[1, -2.5, 3]')"), "zero_year": ("YEAR", "0"),
              "zero_month": ("DATE", "'2024-00-10'")},
    "BinlogMariaDb": {
        "token": ("UUID", "'123e4567-e89b-12d3-a456-426614174000'", "'00000000-0000-0000-0000-000000000000'")},
}
ROWS = 4


def tables(server: str) -> dict[str, dict[str, tuple[str, ...]]]:
    required = {name: (f"{kind} NOT NULL DEFAULT {values[0]}", *values) for name, (kind, *values) in COMMON.items()}
    return {"optional": COMMON | WITHOUT_DEFAULT, "required": required, "edges": EDGES | OWN[server],
            "edges_keyless": {"code": ("INT UNIQUE",)},
            "edges_unique": {"code": ("INT AUTO_INCREMENT UNIQUE",)}}


def create(table: str, columns: dict[str, tuple[str, ...]]) -> str:
    definitions = ", ".join(f"`{name}` {kind}" for name, (kind, *_) in columns.items())
    key = "" if "UNIQUE" in definitions else "PRIMARY KEY"
    return f"CREATE TABLE `{table}` (id INT {key}, {definitions})"


def insert(table: str, columns: dict[str, tuple[str, ...]], first_id: int) -> str:
    """A column that has run out of values is null, if it can be."""
    rows = []
    for row in range(ROWS):
        cells = [str(first_id + row)]
        for kind, *values in columns.values():
            filler = values[0] if "NOT NULL" in kind or "VIRTUAL" in kind else "NULL"
            cells.append(values[row] if row < len(values) else filler)
        rows.append(f"({', '.join(cells)})")
    return f"INSERT INTO `{table}` (id, `{'`, `'.join(columns)}`) VALUES {', '.join(rows)}"
