-- Names of result columns
select 1, 'a', null, true, 1.5, 1 + 1, -1
select id, id, sales.id, (id), id::text, 1::int, '1'::bigint::text, id as "Id", id ID from sales
select count(*), count(*), max(id), max(qty), pg_catalog.min(id), sum(qty)::float from sales
select case when paid then 1 end, case when paid then 1 else qty end, coalesce(buyer, 0), nullif(qty, 0), array[id] from sales
select (select max(id) from sales), (select 1), exists (select 1), not exists (select 1), date '2024-01-01', interval '1 day'
select * from (select id, id, 1, 1 from sales) s
select s.count from (select count(*) from sales) s
select 1, 1 union all select 2, 2
select * from sales s, buyers b where s.buyer = b.buyer
select b.*, s.id, b.* from sales s join buyers b using (buyer)
select * from buyers b(x, y)
select public.sales.id from highwater_pg.public.sales
select from sales
select * from buyers b(w, x, y, z)
select id from (select id, id from sales) s
select buyer from sales, buyers
select nothing from sales
select s.nothing from sales s
select sales.id from sales s
select "ID" from sales
select * from nothing
select * from nothing.sales
select * from sales, sales
select nothing(1)
select 1::nothing
select *
select *, rowoffset, b.rowpartition from buyers b where rowoffset = 1 and rowtime < now() -- rows: 2|bob|bob@example.com|1|0
select * from (select rowoffset from buyers) b order by 1 -- rows: 0;1;2
select b from buyers b -- types
select (b).name, row(1, 'a b', null), (buyer, name) from buyers b
select name, count(s), count(s.*) from buyers b left join sales s using (buyer) group by 1
select name, s, s is null from buyers b left join (select buyer, id from sales) s on s.buyer = b.buyer
select 1 operator(pg_catalog.+) 2, ('a'::pg_catalog.text) collate "C", 1::pg_catalog.int2
select name from buyers where name operator(pg_catalog.~) '^a' collate pg_catalog.default
select name collate "xx" from buyers
-- Only queries
select * into copy from sales
select * from sales for update
with gone as (delete from sales returning id) select * from gone
explain analyze delete from sales
select * from 'sales.csv' -- error
select * from read_csv('sales.csv')
select * from sales tablesample bernoulli (100) -- refused
select id from sales qualify row_number() over () = 1
select top 1 id from sales
select * from sales join buyers
select try_cast('a' as int) -- error
select lag(id) ignore nulls over () from sales -- error
select abs(distinct id) from sales
select abs(id) over () from sales
explain select count(*) from sales -- differs: the plan is DataFusion's => ...AggregateExec...
explain analyze select count(*) from sales -- differs: the plan is DataFusion's => ...AggregateExec...output_rows=1...
explain (format json) select 1 -- refused
-- Order and limits
select -id as id from sales order by id
select -id as id from sales order by id + 0
select -id as id from sales order by sales.id
select id, id from sales order by id desc
select id as x, qty as x from sales order by x
select id from sales order by amount desc, 1
select id from sales order by region nulls first, qty * -1
select id from sales order by 2
select id from sales order by 'a'
select id + 1 as x from sales order by x + 1
select 1 as one, id from sales order by 1, 2 desc
select region from sales group by 1 order by sum(qty) desc
select id from sales order by row_number() over (order by id desc)
select id from sales order by id fetch first 2 rows only
select id from sales order by id offset 3 rows fetch next row only
select id from sales order by qty desc fetch first 1 rows with ties -- refused
select id from sales order by id limit all offset 1 + 2
select id from sales order by id limit null offset null
select id from sales order by id limit 9223372036854775807 offset 1
select id from sales limit 0
select id from sales limit -1
select id from sales offset -1
select id from sales order by id limit (select 1) -- refused
select * from (select id from sales order by amount desc) s limit 2
select array_agg(id), string_agg(region, ',') from (select id, region from sales order by amount desc) s
with s as (select id, region from sales order by id desc) select region, array_agg(id) from s group by 1
select id, row_number() over () from (select id from sales order by amount) s
select * from (select id from sales order by id desc limit 3) s where id < 5 order by 1
(select id from sales) order by id desc limit 2
select distinct region, paid from sales order by 1, 2
select distinct qty % 2 from sales order by qty % 2
select distinct region from sales order by id
select distinct tags from events
select distinct on (region) * from sales order by region desc, amount
select distinct on (1, paid) region, id from sales order by paid, region, id desc
select distinct on (buyer) buyer from sales
select distinct on (region) id from sales order by id
select distinct on (region) region, buyer, sum(qty) from sales group by 1, 2 order by 1, 3 desc
-- Joins
select * from sales join buyers using (buyer)
select * from sales full join buyers using (buyer)
select buyer, s.buyer, b.buyer from sales s right join buyers b using (buyer)
select * from buyers natural left join sales
select id, note from sales left join events using (id)
select buyer, count(*) from sales join buyers using (buyer) join buyers c using (buyer) group by buyer
select * from sales join buyers using (id)
select j.name, j.id from (sales join buyers using (buyer)) j
select name, id from buyers b left join sales s on s.buyer = b.buyer and s.paid where s.id is null or s.id > 1
select name, id from buyers b left join sales s on false
select name, id from buyers b left join sales s on true
select name, id from buyers b full join sales s on s.buyer = b.buyer and qty > 2
select a.id, b.id from sales a join sales b on a.region is not distinct from b.region
select a.id, b.id, c.id from sales a join sales b on a.region is not distinct from b.region join sales c on c.qty = a.qty
select a.id, b.id, c.id from sales a join sales b on a.buyer = b.buyer join sales c on c.region is not distinct from a.region
select a.id, b.id from sales a join sales b on a.amount between b.qty and b.bytes
select name, one from buyers left join (select buyer, 1 as one from sales) s using (buyer) order by one desc, name
select count(*) from sales cross join buyers, events
-- Set operations
select qty from sales intersect all select buyer + 1 from sales
select buyer from sales except all select buyer from buyers
select region from sales except select 'north'
select buyer, region from sales intersect select null, null
select id from sales union select amount from sales union select big from events order by 1 -- digits
select null union all select 1 union all select '2'
select at from sales union select day from events order by at desc limit 3
select 1 union select 2 intersect select 3
(select id from sales order by id limit 1) union all (select id from sales order by id desc limit 1)
select count(*) from (select id from sales union all select buyer from buyers) u
select id from sales union select name from buyers
select 1, 2 union select 1
values (1, 'a', null), (2.5, null, true) order by 1 desc -- digits
select * from (values (1), ((select max(id) from sales))) v
values (1), (1, 2)
-- WITH
with s as (select id from sales) select * from s a join s b on a.id = b.id + 1
with sales(n) as (select max(id) from sales), t as (with sales as (select 1 m) select * from sales) select * from sales, t
with s as materialized (select qty from sales) select * from s where qty > (select avg(qty) from s)
with s as (select 1), s as (select 2) select 1
with r as (select random() x) select a.x = b.x from r a, r b -- refused
with recursive n(i) as (select 1 union all select i + 1 from n where i < 5) select * from n
with recursive n(i) as (values (0) union select (i + 1) % 3 from n) select sum(i) from n
with recursive n(i, p) as (select 1, 'x' union all select id, p || id from n join sales on id = i + 1) select p from n
with recursive n(i) as (select 1 union all select i + 1 from n) select * from n limit 3
with recursive n(i) as (select 1 union all select i + 1 from n where i < 3) select * from n a, n b
with recursive n(i) as (select 1 union all select i + 0.5 from n where i < 5) select * from n
with recursive n as (select 1 union select 2) select * from n
-- Functions that return sets
select g, g.g from generate_series(1, 3) g
select * from pg_catalog.generate_series(5, 1, -2)
select * from generate_series(3, 1)
select * from generate_series(1, 3, 0)
select * from generate_series(1, null)
select * from generate_series(0.5, 2.0, 0.5) g(x)
select * from generate_series(4, 5::bigint) with ordinality
select * from generate_series(1, (select max(id) from sales))
select id, n from sales, generate_series(1, qty) n
select generate_series(1, 3), generate_series(1, 2) * 2
select * from unnest(array[1, 2], array['a']) with ordinality u(a, b, n)
select id, unnest(tags) from events order by 1, 2
select unnest(tags) as tag, count(*) from events group by 1
select unnest(array_agg(id)) from sales
select id, tag from events cross join lateral unnest(tags) tag where tag <> 'b'
select id, u.* from events left join unnest(nums) with ordinality u on true
select id, n from events left join unnest(nums) n on n > 2
select e.id, name from events e, unnest(nums) n join buyers on buyer = n
select * from abs(-1) a, upper('x')
select id from events where unnest(nums) = 1
-- Conditions
select id from sales where region is distinct from 'north' and qty > 0
select id from sales where qty = 1 and paid is not distinct from false or id = 3
select id from sales where not paid is distinct from true and qty = 3
select paid is true, paid is not false, paid is unknown, not paid, paid and null, paid or null from sales
select buyer in (1, null), buyer not in (1, null), qty in (id, 2), amount in (5.5, 1), region not in ('north') from sales
select id from sales where buyer not in (1, 5, 6, 7) or buyer not in (2, 8, 9, 10)
select id from sales where not (buyer in (1, 5, 6, 7) and buyer in (2, 8, 9, 10))
select buyer = 1 and buyer = 2, buyer = buyer, buyer > 1 or not buyer > 1 from sales
select id from sales where (buyer, region) in ((1, 'north'), (2, 'south'))
select id, (qty, id) > (2, 1), row(buyer, qty) <= row(2, 3), (buyer, qty) <> (1, 2), (buyer, region) is null from sales
select id from sales where id = '2' or paid = 'no' or amount = '99.99' or at = '2024-03-11'
select id from sales where amount = '10.749' or id = 1.5 or id = 5000000000 or qty > 2.5
select id from sales where id not between 2 and '4'
select id from sales where id = 'x'
select id from sales where id = region
select id from sales where id
select 2 = any(nums), 7 = any(nums), 7 <> all(nums), 1 < all(nums), 2.5 > some(nums), 'a' = any(tags) from events
select buyer = any('{1,3}'), buyer <> all('{}'), buyer > all(array[0, 1]), buyer = any(array[id, qty]), 1 = any(null) from sales
select name like any(array['a%', 'c_']), name not ilike all(array['A%', 'B%']), name ~ any('{o,y}') from buyers
select region like '%', region not like 'n%', region like 'nort\h', region like '%%h' from sales
select case qty when 1 then 'one' when 2.0 then 'two' end, case when paid then id else score end from sales
select case when qty = 0 then false else 6 / qty > 2 end, case when qty <> 0 then 6 / qty end from sales
select id from sales where qty <> 0 and 6 / qty > 2
select id from sales where qty = 0 or 6 / qty > 2
select id from events where note ~ '^ *\d+ *$' and note::int > 1
select * from (select 6 / qty as n from sales where qty <> 0) s where n > 2
select case when paid then id else region end from sales
select coalesce(null, buyer, 0), greatest(buyer, qty, 2), least(region, 'p'), nullif(region, 'north') from sales
select coalesce(doc::jsonb, '{}') -> 'os', case when paid then doc::json end, doc::json::text from sales
select greatest(interval '1 day', interval '25 hours', null), nullif(interval '1 day', interval '24 hours')
select array[]::int[], array[1, null], array['1', '2']::int[], '{1,2}'::int[]::text[], array[id, 5000000000] from sales
select array[]
select array[[1], [2]] -- refused
-- Parameters
select $1, $2::int, $3 + 1, $4::date, $5 || 'b' -- parameters: ["a", "1", "2", "2024-01-01", "a"]
select id from sales where id > $1 and region = $2 and at < $3 and paid = $4 -- parameters: ["0", "north", "2025-01-01", "t"]
select id from sales where amount > $1 and score < $2 -- parameters: ["10.749", "100"]
select id from sales order by id limit $1 offset $2 -- parameters: ["2", "1"]
select id from sales where id in ($1, $2) or qty between $3 and $4 -- parameters: ["1", null, "3", "4"]
select id from sales where id = any($1) or region = any($2) -- parameters: ["{1,4}", "{south}"]
select id from sales where $1::int is null or id = $1 -- parameters: [null]
select round(amount, $1), left(region, $2), coalesce(buyer, $3), amount * $4 from sales -- parameters: ["1", "2", "0", "1.5"]
select name from buyers where name like $1 and buyer in (select buyer from sales where qty > $2) -- parameters: ["%b", "1"]
select qty / $1, count(*) from sales group by qty / $1 having count(*) > $2 -- parameters: ["2", "1"]
select array[$1, 2], case when $2 then 1 else $3 end -- parameters: ["1", "f", "3"]
select $1 union select 1 -- parameters: ["2"]
select * from generate_series(1, $1) -- parameters: ["2"]
select lag(id, $1) over (order by id), sum(id) over (order by id rows $2 preceding) from sales -- parameters: ["2", "1"]
select $1::jsonb -> 'a', $2::uuid -- parameters: ["{\"a\":[1,2]}", "A0EEBC999C0B4EF8BB6D6BB9BD380A11"]
select $1::jsonb, $1::jsonb = '{"a": 1, "b": 2}' -- parameters: ["{\"b\":2,\"a\":1}"]
-- What the optimiser must not change
select count(*) from sales having (select count(*) from buyers) > 5
select * from (select region, count(*) from sales group by rollup (1)) s where exists (select from buyers where buyer > 5)
select sum(id) from (select id from sales order by amount offset 2) s
select sum(id) from (select id from sales order by amount offset 2 limit 2) s
select sum(id) from (select id from (select * from sales order by amount desc) s limit 2) t
select g.buyer, g.n from buyers b full join (select buyer, count(*) n from sales group by 1) g using (buyer) order by 1, 2
select g.buyer, g.n from buyers b full join (select buyer, count(*) n from sales group by 1) g using (buyer) order by 1, 2 desc
select count(*) from (select distinct g.* from buyers full join (select buyer, count(*) from sales group by 1) g using (buyer)) s
select region, count(*) from sales group by rollup (1) order by 1, 2
select region, count(*) from sales group by rollup (1) order by 1, 2 desc
select region, unnest(array_agg(id)) from sales group by 1 order by 1, 2 desc
select distinct region, n from (select region, array_agg(id) ids from sales group by 1) s, unnest(ids) n order by 1, 2 desc
select array[1.5] @> '{1.54}', array_position(array[1.5], '1.54')
-- Limits
select row(row(row(row(row(1))))) -- refused
select (select (select (select (select (select (select (select (select (select (select (select (select 1))))))))))))
