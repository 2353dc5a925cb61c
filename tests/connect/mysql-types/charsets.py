"""Every character of every supported character set arrives as the server converts it."""

from recording import capturing

CHARSETS = ["ascii", "cp1250", "cp1251", "cp1256", "cp1257", "cp866", "cp932", "euckr", "gb18030", "gb2312", "gbk",
            "greek", "hebrew", "koi8r", "koi8u", "latin1", "latin2", "latin5", "latin7", "macroman", "sjis", "tis620",
            "ucs2", "ujis", "utf16", "utf16le", "utf32", "utf8mb3", "utf8mb4"]
# Without surrogates and the area for private use.
CHARACTERS = "".join(map(chr, [*range(0xD800), *range(0xF900, 0xFFFD), 0x1F600]))


def check(database, bootstrap, worker):
    charsets = [name for name, *_ in database.sql("SHOW CHARACTER SET") if name in CHARSETS]
    with capturing(database, bootstrap, worker, "texts", "stream") as read:
        for name in charsets:
            database.sql(f"CREATE TABLE texts.t_{name} (content MEDIUMTEXT, short VARCHAR(3)) CHARSET {name}")
            database.sql(f"INSERT INTO texts.t_{name} (content) VALUES (%s)", [CHARACTERS])

    wrong = {}
    for name in charsets:
        [(expected,)] = database.sql(f"SELECT content FROM texts.t_{name}")
        [record] = read(f"t_{name}")
        pairs = zip(record["value"]["payload"]["after"]["content"], expected, strict=True)
        if different := sorted({(found, wanted) for found, wanted in pairs if found != wanted}):
            wrong[name] = different
    assert not wrong, ascii(wrong)
    print(f"mysql-types: {len(charsets)} character sets of {type(database).__name__} are read as the server reads them")
