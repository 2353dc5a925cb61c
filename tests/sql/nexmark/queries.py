"""The questions of the Nexmark benchmark, each as one persistent query. A table's key comes first in its columns.

q12 is missing, since its windows go by processing time. q10 writes a topic instead of files, q7 gives a tie to the
earliest bid, and q14 has built-in functions in the place of a user's. Joins of streams have a WITHIN that covers all
partners.
"""

from dataclasses import dataclass


@dataclass
class Query:
    kind: str
    select: str
    # For DuckDB, if it cannot run the same text.
    batch: str = ""
    coalesces: bool = False


def top(columns: str, source: str, over: str, limit: int) -> str:
    return f"SELECT {columns} FROM (SELECT *, ROW_NUMBER() OVER ({over}) AS n FROM {source}) WHERE n <= {limit}"


def translated(kind: str, select: str) -> Query:
    """A query that differs only in words between the two dialects."""
    batch = select.replace(WITHIN, "").replace(" / ", " // ")
    batch = batch.replace(DAY, "strftime(epoch_ms(ts), '%Y-%m-%d')").replace(MINUTE, "strftime(epoch_ms(ts), '%H:%M')")
    return Query(kind, select, batch)


def by_price(aggregate: str, value: str) -> str:
    """The aggregate of all bids, and of those in each of three ranges of prices."""
    tests = ["TRUE", "price < 100", "price BETWEEN 100 AND 799", "price >= 800"]
    return ", ".join(aggregate.format(f"CASE WHEN {test} THEN {value} END") for test in tests)


WITHIN = "WITHIN 1 HOUR"
DAY = "TIMESTAMPTOSTRING(ts, 'yyyy-MM-dd')"
MINUTE = "TIMESTAMPTOSTRING(ts, 'HH:mm')"
COUNTS = by_price("COUNT({})", "1")
STATISTICS = ", ".join([COUNTS, by_price("COUNT(DISTINCT {})", "bidder"), by_price("COUNT(DISTINCT {})", "auction")])
VALID_BIDS = f"""(SELECT id, seller, category, bidder, price, b.ts AS bid_ts
                  FROM auction a JOIN bid b {WITHIN} ON a.id = b.auction WHERE b.ts BETWEEN a.ts AND a.expires)"""
WINNERS = top("id, seller, bidder, price, bid_ts", VALID_BIDS, "PARTITION BY id ORDER BY price DESC, bid_ts", 1)
LAST_SALES = top("seller, price", f"({WINNERS})", "PARTITION BY seller ORDER BY bid_ts DESC", 10)
HOTTEST = """SELECT c.auction, c.w, c.bids
             FROM counts c JOIN (SELECT w, MAX(bids) AS most FROM counts GROUP BY w) m ON c.w = m.w
             WHERE c.bids >= m.most"""
CHANNELS = """SELECT auction, bidder, CASE LCASE(channel) WHEN 'web' THEN '0' WHEN 'app' THEN '1' ELSE {} END AS code
              FROM bid WHERE LCASE(channel) IN ('web', 'app') OR url LIKE '%&channel%'"""

QUERIES = {
    # Every bid.
    "q0": Query("STREAM", "SELECT * FROM bid"),
    # Prices in another currency.
    "q1": Query("STREAM", "SELECT auction, bidder, price * 0.908 AS euros, ts FROM bid"),
    # The bids for some auctions.
    "q2": Query("STREAM", "SELECT auction, price FROM bid WHERE auction % 123 = 0"),
    # Who sells in one category, in three states.
    "q3": translated("STREAM", f"""
        SELECT seller, name, city, state, a.id FROM auction a JOIN person p {WITHIN} ON a.seller = p.id
        WHERE category = 10 AND state IN ('CA', 'ID', 'OR')"""),
    # The mean winning price in each category.
    "q4": translated("TABLE", f"""
        SELECT category, AVG(highest) AS mean
        FROM (SELECT id, category, MAX(price) AS highest FROM {VALID_BIDS} GROUP BY id, category) GROUP BY category"""),
    # The auctions with the most bids in each hopping window. Each update of a maximum joins its whole window again.
    "q5": Query("TABLE", f"""
        WITH counts AS (SELECT auction, WINDOWSTART AS w, COUNT(*) AS bids
                        FROM bid WINDOW HOPPING (SIZE 10 SECONDS, ADVANCE BY 2 SECONDS) GROUP BY auction)
        {HOTTEST}""", f"""
        WITH counts AS (SELECT auction, (ts // 2000 - back) * 2000 AS w, count(*) AS bids
                        FROM bid, range(5) hops(back) GROUP BY ALL)
        {HOTTEST}""", coalesces=True),
    # The mean price of each seller's last ten sales.
    "q6": translated("TABLE", f"SELECT seller, AVG(price) AS mean FROM ({LAST_SALES}) GROUP BY seller"),
    # The highest bid of each ten seconds.
    "q7": translated("TABLE", """
        SELECT w, auction, bidder, price
        FROM (SELECT *, ts / 10000 AS w, ROW_NUMBER() OVER (PARTITION BY ts / 10000 ORDER BY price DESC, ts) AS n
              FROM bid)
        WHERE n = 1"""),
    # Who has registered and opened an auction in the same window.
    "q8": Query("TABLE", """
        SELECT p.id, p.w, p.name
        FROM (SELECT id, WINDOWSTART AS w, MAX(name) AS name FROM person WINDOW TUMBLING (SIZE 10 SECONDS)
              GROUP BY id) p
        JOIN (SELECT seller, WINDOWSTART AS w, COUNT(*) AS opened FROM auction WINDOW TUMBLING (SIZE 10 SECONDS)
              GROUP BY seller) a ON p.id = a.seller AND p.w = a.w""", """
        SELECT DISTINCT p.id, p.ts // 10000 * 10000, name
        FROM person p JOIN auction a ON p.id = a.seller AND p.ts // 10000 = a.ts // 10000"""),
    # The winning bid of each auction.
    "q9": translated("TABLE", WINNERS),
    # Every bid, with the day and the minute to file it under.
    "q10": translated("STREAM", f"SELECT *, {DAY} AS bid_day, {MINUTE} AS bid_minute FROM bid"),
    # The bids in each session of a bidder.
    "q11": Query("TABLE", "SELECT bidder, COUNT(*) AS bids FROM bid WINDOW SESSION (1 SECOND) GROUP BY bidder", """
        WITH gaps AS (SELECT *, coalesce(ts - lag(ts) OVER (PARTITION BY bidder ORDER BY ts), 0) AS gap FROM bid),
             numbered AS (SELECT *, sum((gap > 1000)::INT) OVER (PARTITION BY bidder ORDER BY ts) AS n FROM gaps)
        SELECT bidder, min(ts), max(ts), count(*) FROM numbered GROUP BY bidder, n"""),
    # Bids with a label from a small table.
    "q13": Query("STREAM", "SELECT s.id, auction, price, label FROM bid b JOIN side s ON b.auction % 100 = s.id"),
    # Computed columns and a computed filter.
    "q14": translated("STREAM", """
        SELECT auction, price * 0.908 AS euros, LEN(url) - LEN(REPLACE(url, 'c', '')) AS letters,
               CASE WHEN ts / 3600000 % 24 < 7 THEN 'night' WHEN ts / 3600000 % 24 < 19 THEN 'day' ELSE 'evening' END
        FROM bid WHERE price * 0.908 BETWEEN 100 AND 500"""),
    # Daily statistics: in all, for each channel, and for each auction.
    "q15": translated("TABLE", f"SELECT {DAY} AS bid_day, {STATISTICS} FROM bid GROUP BY {DAY}"),
    "q16": translated("TABLE", f"""
        SELECT channel, {DAY} AS bid_day, MAX({MINUTE}), {STATISTICS} FROM bid GROUP BY channel, {DAY}"""),
    "q17": translated("TABLE", f"""
        SELECT auction, {DAY} AS bid_day, {COUNTS}, MIN(price), MAX(price), AVG(price), SUM(price)
        FROM bid GROUP BY auction, {DAY}"""),
    # The last bid of each bidder for each auction.
    "q18": Query("TABLE", top("bidder, auction, price, ts", "bid", "PARTITION BY bidder, auction ORDER BY ts DESC", 1)),
    # The ten highest bids for each auction.
    "q19": Query("TABLE", top("auction, n, bidder, price", "bid", "PARTITION BY auction ORDER BY price DESC, ts", 10)),
    # The bids of one category, with their auctions.
    "q20": translated("STREAM", f"""
        SELECT b.auction, bidder, price, item, seller FROM bid b JOIN auction a {WITHIN} ON b.auction = a.id
        WHERE category = 10"""),
    # A channel's code, from its name or from the URL.
    "q21": Query("STREAM", CHANNELS.format("REGEXP_EXTRACT('channel_id=([0-9]+)', url, 1)"),
                 CHANNELS.format("regexp_extract(url, 'channel_id=([0-9]+)', 1)")),
    # The directories of the URL.
    "q22": Query("STREAM", "SELECT auction, SPLIT(url, '/')[4], SPLIT(url, '/')[5], SPLIT(url, '/')[6] FROM bid"),
}
