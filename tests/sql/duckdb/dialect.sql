-- Highwater's functions in DuckDB's terms, where the name or the type of the result differs.
CREATE MACRO our_len(s) AS len(s)::INT;
CREATE MACRO our_instr(s, part) AS instr(s, part)::INT;
CREATE MACRO our_sum(n) AS sum(n)::BIGINT;
CREATE MACRO our_round(n, places) AS round(n, places) + (n - n);
CREATE MACRO our_count_distinct(a) AS count(DISTINCT a);
CREATE MACRO our_nullif(a, b) AS cast_to_type(nullif(a, b), coalesce(a, b));
CREATE MACRO our_unix_timestamp(t) AS epoch_ms(t::TIMESTAMP);
CREATE MACRO our_unix_date(d) AS (d::DATE - DATE '1970-01-01')::INT;
CREATE MACRO our_from_unixtime(ms) AS epoch_ms(ms::BIGINT);
CREATE MACRO our_from_days(n) AS DATE '1970-01-01' + n::INT;
CREATE MACRO span(unit, n) AS ('1 ' || unit)::INTERVAL * n;
CREATE MACRO our_timestampadd(unit, n, t) AS t::TIMESTAMP + span(unit, n);
CREATE MACRO our_timestampsub(unit, n, t) AS t::TIMESTAMP - span(unit, n);
CREATE MACRO our_dateadd(unit, n, d) AS (d::DATE + span(unit, n))::DATE;
CREATE MACRO our_datesub(unit, n, d) AS (d::DATE - span(unit, n))::DATE;
CREATE MACRO our_timeadd(unit, n, t) AS t::TIME + span(unit, n);
CREATE MACRO our_timesub(unit, n, t) AS t::TIME - span(unit, n);

-- The rows of `t`, once for each of their windows.
CREATE MACRO hopping(size, advance) AS TABLE
SELECT t.*, (ms // advance - back) * advance AS windowstart, windowstart + size AS windowend
FROM t, range(size // advance + 1) hops(back) WHERE ms < windowend;
