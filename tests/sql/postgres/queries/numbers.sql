-- Constants and integers
select 2147483647, 2147483648, -2147483648, 9223372036854775808, -9223372036854775808, 1.50, .5, 1e3, 1.5e-3, 0.0
select 7 / 2, -7 / 2, 7 % -2, -7 % 2, 1::int2 + 1::int2, 1::int2 * 1, 1 + 1::int8, '2' * 3, null + 1, +1
select bytes + bytes from sales
select bytes::bigint * 4, -bytes, buyer * 0, buyer % 1 from sales
select big + 1 from events
select 32767::int2 + 1::int2
select -2147483648 / -1
select -2147483648 % -1
select abs(-2147483648)
select id / qty from sales
select id % 0 from sales
select score / 0 from sales
select amount / 0.0 from sales
select 6 & 3, 6 | 3, 6 # 3, ~6, 1 << 4, -16 >> 2, buyer & 0, buyer # buyer from sales
select 2 ^ 3, -2 ^ 2, 2 ^ 3 ^ 2, 2 * 3 ^ 2, 2 ^ -1, |/ 16, @ -3
select 2 ^ -1 ^ 2
select region + 1 from sales
select true + 1
-- Decimals and floats
select amount + 1, amount - 0.125, amount * qty, amount * amount, amount % 2, -amount, amount * score from sales
select 0.1 + 0.2, 0.1::float + 0.2, 10 / 3.0, 20 / 3.0, -20 / 3.0
select amount / 7, 1 / amount, amount / 3 * 100, (amount / 3) * (amount / 7), amount / 3 / 7 from sales -- digits
select big * 1.5, big / 2.0, big::numeric * 10 from events -- digits
select 1 / 3000000000000.0 -- digits
select 1e-10 / 3 -- differs: a quotient has 16 places => 0.0000000000333333
select round(100.0 * qty / 7, 2), round(amount / 3, 4), round(qty::numeric / 7 * 100, 1) from sales
select 99999999999999999999999999999999999999 + 1 -- refused
select 1e100 -- refused
select 1e100::float8, score < 1e100::float8 from sales
select 'NaN'::numeric -- refused
select '1e308'::float8 * 10
select 1.5::real + 1::real, 1.5::real * 2, 0.1::real = 0.1, 0.1::real::float8, 'Infinity'::float8 + 1, 'NaN'::float8 > 1
select -score * 0 = 0, round(-score / 10) < 0, round(-score / 10) in (0, 7, 8, 9) from sales
select count(*) from sales group by round((score - 1) / 10)
select score % 2 from sales
select coalesce(amount, 0) from sales -- differs: one scale for all rows => -3.60;0.00;10.75;5.50;99.99
-- Casts
select 2.5::int, -2.5::int, 2.5::float::int, 3.5::float::int, 0.49::int2, ' 12 '::int
select amount::int, score::int, score::bigint, amount::float, amount::real, amount::numeric(5, 1), qty::numeric(4, 2), amount::numeric from sales
select id from sales where amount::int = 11 or score::int = 7
select score::numeric from sales -- digits
select score::numeric(10, 2), round(score::numeric, 2), 1.005::float8::numeric(4, 2), '1.250'::numeric, 0.1::float::numeric from sales
select bytes::int2 from sales
select amount::numeric(3, 1) from sales
select 'NaN'::float8::int
select '1e300'::float8::real
select '1.5'::int
select '3000000000'::int
select note::int from events
select note::int, note::float, note::numeric(5, 1) from events where id > 2
select paid::int, qty::boolean, paid::text, 'yes'::bool from sales
select amount::text, score::text, at::text, id::varchar, region::varchar(3), region::char, 12345::varchar(2) from sales
select tags::text, nums::bigint[], nums::text[], day::text, clock::text from events
select 'a'::char(3) -- refused
select now()::timestamp(0) -- refused
select at::int from sales
select 1::date
select paid::float from sales
select 1::float(10), 1::float(40), 1::double precision, 1::decimal(3), cast(1 as smallint), 1::oid, 'a'::name, 'a'::"char", '\x01'::bytea
select 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'::uuid, '{"a":1}'::json, '{"a":1}'::jsonb, '1.5'::jsonb::float, 'true'::jsonb::bool
select '1.5'::jsonb::int
select '{"{\"a\":1}"}'::jsonb[] -- refused
select date(at), float8(qty), text(id) from sales
select null::int, null::numeric, null::text[], null::timestamptz, null::jsonb
-- Functions
select round(amount), round(amount, 1), round(amount, 3), round(amount, -1), round(score), round(qty), round(qty, 1) from sales
select trunc(amount), trunc(amount, 1), trunc(score), ceil(amount), ceiling(score), floor(amount), floor(qty) from sales
select round(amount, qty) from sales -- digits
select round(score, 1) from sales
select abs(amount), abs(-qty), abs(-score), sign(amount), sign(qty), mod(qty, 2), mod(amount, 2), div(amount, 2) from sales
select gcd(12, 18), lcm(4, 6), gcd(0, 0), lcm(0, 0), factorial(20), pi(), degrees(1), radians(180)
select sqrt(qty), exp(qty), ln(bytes), log(bytes), log10(score), power(score, 2), cbrt(27), sin(id), atan2(id, 2) from sales -- digits
select sqrt(2.0), ln(2.5), log(1000.0), log(2, 64), exp(1.0), power(1.05, 10), 2 ^ 0.5 -- digits
select sqrt(-1)
select ln(0)
select power(0, -1)
select exp(1000)
select acos(2)
select width_bucket(amount, 0, 50, 5), width_bucket(score, 0, 5, 2), width_bucket(qty, 3, 0, 3) from sales
select width_bucket(1, 0, 0, 1)
select count(distinct r), bool_and(r between 0 and 1) from (select random() r from sales) s
