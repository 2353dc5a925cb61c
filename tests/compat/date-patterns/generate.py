"""Patterns, instants and damaged texts. All draw from the module `random`, which the caller seeds."""

import re
from datetime import UTC, datetime
from random import choice, choices, randint, random, randrange, sample, shuffle

FORMATTER, SIMPLE, JODA = "DateTimeFormatter", "SimpleDateFormat", "Joda"

EVERYWHERE = [
    "yyyy-MM-dd", "yyyyMMdd", "yyyy/MM/dd", "dd.MM.yyyy", "dd/MM/yy", "MM/dd/yyyy", "M/d/yyyy", "M/d/yy h:mm a",
    "yyyy-MM", "yyyyMM", "yyyy", "yyyy-DDD", "yyyyDDD", "yyMMdd", "dd-MMM-yyyy", "ddMMMyyyy", "d MMMM yyyy",
    "MMM d, yyyy h:mm:ss a", "EEEE, MMMM d, yyyy", "HH:mm", "HH:mm:ss", "HHmmss", "HH:mm:ss.SSS", "hh:mm a",
    "yyyy-MM-dd HH", "yyyy-MM-dd HH:mm", "yyyy-MM-dd HH:mm:ss", "yyyy-MM-dd HH:mm:ss.SSS", "yyyy-MM-dd HH:mm:ss,SSS",
    "yyyy-MM-dd HH:mm:ss.SSSSSS", "yyyy-MM-dd hh:mm:ss a", "yyyy-MM-dd kk:mm:ss", "yyyyMMddHHmmss",
    "yyyyMMddHHmmssSSS", "yyyyMMdd'T'HHmmss'Z'", "yyyy-MM-dd'T'HH:mm:ss", "yyyy-MM-dd'T'HH:mm:ss'Z'",
    "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'", "yyyy-MM-dd'T'HH:mm:ssZ", "yyyy-MM-dd'T'HH:mm:ss.SSSZ", "yyyy-MM-dd HH:mm:ss z",
    "yyyy-MM-dd HH:mm:ss zzzz", "EEE, dd MMM yyyy HH:mm:ss z", "EEE, d MMM yyyy HH:mm:ss Z",
    "EEE MMM dd HH:mm:ss zzz yyyy", "dd/MMM/yyyy:HH:mm:ss Z", "MMM dd HH:mm:ss", "yyyy.MM.dd G 'at' HH:mm:ss z",
    "h 'o''clock' a", "yyyy年MM月dd日",
]
WITH_ISO_OFFSETS = ["yyyy-MM-dd'T'HH:mm:ssX", "yyyy-MM-dd'T'HH:mm:ssXX", "yyyy-MM-dd'T'HH:mm:ssXXX",
                    "yyyy-MM-dd'T'HH:mm:ss.SSSX", "yyyy-MM-dd'T'HH:mm:ss.SSSXXX"]
COMMON = {
    FORMATTER: EVERYWHERE + WITH_ISO_OFFSETS + [
        "uuuu-MM-dd", "uuuu-MM-dd'T'HH:mm:ss.SSSSSSSSSXXXXX", "yyyy-MM-dd'T'HH:mm:ssxxx", "yyyy-MM-dd'T'HH:mm:ssxxxx",
        "yyyy-MM-dd HH:mm:ssx", "yyyy-MM-dd'T'HH:mm:ssZZZZZ", "yyyy-MM-dd HH:mm:ss O", "yyyy-MM-dd HH:mm:ss VV",
        "yyyy-MM-dd'T'HH:mm:ssXXX'['VV']'", "yyyy-MM-dd[ HH:mm:ss]", "yyyy-MM-dd'T'HH:mm[:ss[.SSS]][XXX]",
        "yyyy-MM-dd HH:mm:ss[.SSSSSS][.SSS]", "[yyyy-MM-dd][dd/MM/yyyy]", "yyyy-MM-dd HH:mm:ss.n", "YYYY-'W'ww-e",
        "MMM ppd HH:mm:ss"],
    SIMPLE: EVERYWHERE + WITH_ISO_OFFSETS + ["YYYY-MM-dd", "YYYY-'W'ww-u", "yyyy-ww", "yyyy-MM-dd hh:mm:ss"],
    JODA: EVERYWHERE + ["'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH", "YYYY/MM/dd", "xxxx-'W'ww", "YYYY-MM-dd'T'HHZZ"],
}
COMMON_IN_PRINT = ["yyyy-'Q'Q", "QQQ yyyy", "YYYY-ww", "yyyy-ww", "YYYY", "w", "EEEE", "MMMMM", "hh:mm", "a"]

LETTERS = {FORMATTER: "GuyDMLdgQqYwWEecFaBhKkHmsSAnNVvzOXxZp", SIMPLE: "GyYMLwWDdFEuaHkKhmsSzZX",
           JODA: "GCYxweEyDMdaKhHkmsSzZ"}
# Sets of letters that give a date, and a time.
DATES = {FORMATTER: ["yMd"] * 4 + ["uMd", "uLd", "GyMd", "yD", "Ywe", "YwE", "yMWc", "g", "yM", "Md", ""],
         SIMPLE: ["yMd"] * 3 + ["GyLd", "yD", "Ywu", "ywE", "yMWE", "yMFu", "yMW", "yMF", "yw", "yME", ""],
         JODA: ["YMd", "yMd", "xwe", "CYD"]}
TIMES = ["Hms", "HmsS", "Hm", "H", "kms", "hma", "Kmsa", "ms", ""]
SEPARATORS = ["-", "-", " ", " ", ":", "/", ".", ", ", "", "", "'T'", "''", "' o''x '", "é"]
ODDITIES = ["'", "''''", "[", "]", "[]", "#", "{", "T", "b", "0", "+", "  "]

# The history of these zones is the same in all recent builds of the database.
ZONES = [
    *["UTC"] * 4, "America/New_York", "America/Los_Angeles", "America/St_Johns", "America/Sao_Paulo",
    "Europe/Berlin", "Europe/London", "Asia/Kolkata", "Asia/Kathmandu", "Asia/Shanghai", "Asia/Tokyo",
    "Australia/Sydney", "Australia/Lord_Howe", "Pacific/Apia", "Etc/GMT+5",
]
OFFSET_ZONES = ["+02:00", "-00:30", "GMT+2", "UTC-03:30"]
# Changes of the clocks in New York, Berlin, Lord Howe and Apia, a leap day, and days around New Year.
BORDERS = ["2021-03-14T07:00", "2021-11-07T06:00", "2021-03-28T01:00", "2021-10-31T01:00", "2021-04-03T15:00",
           "2021-10-02T15:30", "2011-12-30T10:00", "2024-02-29T12:00", "2024-12-30T00:00", "2021-01-01T00:00",
           "2022-01-01T00:00", "2023-12-31T12:00", "1970-01-01T00:00", "2000-01-01T00:00"]
NUMBERS = [
    "0", "00", "1", "01", "02", "03", "2", "7", "12", "13", "23", "24", "29", "30", "31", "32", "53", "59", "60",
    "99", "366", "999", "0000", "2021", "10000", "+10000", "-1", "-0001", "+1", "4294967297", "1E1", "1٢", "9" * 20,
]
WORDS = [
    "Z", "z", "UT", "UTC", "GMT", "GMT0", "GMT+1", "GMT+01:00", "UTC+02:00", "GMT-8:30", "+01", "+0130", "+01:30",
    "-01:30:15", "-013015", "+00", "+0030", "-00:00", "+18:00", "+19:00", "+24:00", "+01:60", "EST", "EDT", "PST",
    "PDT", "CST", "MST", "MDT", "CET", "CEST", "EET", "EEST", "JST", "KST", "HKT", "AEST", "AEDT", "NZDT", "HST",
    "AKST", "ADT", "SAST", "IST", "BST", "WET", "EST5EDT", "Europe/Paris", "asia/tokyo", "Pacific Daylight Time",
    "Greenwich Mean Time", "Central European Summer Time", "Feb", "February", "Sept", "may", "Sun", "MONDAY", "AM",
    "pm", "BC", "Q2",
]


def field(letter):
    usual = {"y": [4, 4, 4, 2, 1], "u": [4, 4, 1], "Y": [4, 4, 2], "M": [2, 2, 1, 3, 4], "E": [3, 4],
             "S": [3, 3, 1, 6, 9], "V": [2], "O": [1, 4], "D": [3, 1], "G": [1, 4], "z": [1, 3, 4], "X": [1, 2, 3],
             "x": [1, 2, 3, 4, 5], "Z": [1, 2, 4, 5]} | {single: [1] for single in "aWcAnNg"}
    return letter * (choice(usual.get(letter, [2, 2, 1])) if random() < 0.9 else choice([1, 2, 3, 4, 5, 5, 6, 10, 19]))


def pattern(dialect):
    """Mostly one that gives a date and a time, with further letters that may repeat or contradict them."""
    zone_letters = [letter for letter in "VzOXxZ" if letter in LETTERS[dialect]]
    time = choice(TIMES + ["A", "N", "Hmsn"] * (dialect == FORMATTER))
    zones = sample(zone_letters, choice([0, 0, 1, 1, 1, 2]))
    letters = [*choice(DATES[dialect]), *time, *zones] if random() < 0.8 else []
    letters += choices(LETTERS[dialect], k=choice([0, 0, 1, 2]) if letters else randint(1, 3))
    if random() < 0.3:
        shuffle(letters)

    parts = [field(letter) + ("" if letter == "p" else choice(SEPARATORS)) for letter in letters]
    while dialect == FORMATTER and random() < 0.25:
        start = randrange(len(parts))
        end = randint(start + 1, len(parts))
        parts[start:end] = ["[" + "".join(parts[start:end]) + "]"]
    if random() < 0.06:
        parts.insert(randint(0, len(parts)), choice(ODDITIES))
    return "".join(parts)


def without_a_section(pattern):
    """A pattern that prints a text which lacks an optional section."""
    sections = list(re.finditer(r"\[[^\[\]']*\]", pattern))
    if not sections or random() < 0.5:
        return pattern
    section = choice(sections)
    return pattern[:section.start()] + pattern[section.end():]


def zone(dialect):
    # Joda-Time replaces an alias by the zone's main id, and we print the one that is given.
    return choice({FORMATTER: ZONES + OFFSET_ZONES + ["GMT"], SIMPLE: ZONES + ["GMT"], JODA: ZONES}[dialect])


def recent_instant():
    return randint(946_684_800_000, 2_000_000_000_000)


def instant():
    border = int(datetime.fromisoformat(choice(BORDERS)).replace(tzinfo=UTC).timestamp()) * 1000
    near = border + choice([0, -1, randint(-4, 4) * 1_800_000, randint(-30, 30) * 1_800_000])
    far = choice([randint(-4 * 10**12, 5 * 10**12), randint(-10**14, 4 * 10**14), randint(-2**62, 2**62)])
    return choice([recent_instant(), recent_instant(), near, near, far])


def damage(text):
    def replace(what, replacements):
        found = list(re.finditer(what, text))
        one = choice(found) if found else None
        return text[:one.start()] + choice(replacements) + text[one.end():] if one else text

    at = randint(0, len(text))
    return choice([
        replace(r"\d+", NUMBERS), replace(r"\d\d", NUMBERS[:20]),
        replace(r"\d", "0123456789"), replace(r"\d", "0123456789"),
        replace(r"[A-Za-z][A-Za-z/_]+|Z|[+-][\d:]+$", WORDS), replace(r"[A-Z]{3,4}|[+-]\d\d:?\d\d", WORDS),
        text[:at], text[:at] + text[at + 1:], text[:at] + choice(" \t0-+:.xé") + text[at:],
        text.swapcase(), text + " later",
    ])
