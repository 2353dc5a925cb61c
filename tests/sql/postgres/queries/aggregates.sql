-- Aggregates
select count(*), count(buyer), count(distinct buyer), count(null), count(distinct (buyer, paid)) from sales
select sum(qty), sum(bytes), sum(amount), sum(score), sum(qty::int2), sum(qty::bigint), sum(distinct qty), sum(1) from sales
select sum(big), max(big), sum(big * 1000000000000.0) from events
select sum(90000000000000000000000000000000000000) from sales -- refused
select avg(qty), avg(amount), avg(score), avg(distinct qty), avg(qty) filter (where paid) from sales
select avg(bytes), sum(amount) / sum(qty), avg(amount / 3), avg(qty::real) from sales -- digits
select count(*), sum(qty), avg(amount), min(region), array_agg(id), string_agg(region, ''), bool_and(paid) from sales where false
select region, avg(amount), sum(score), count(distinct qty) from sales group by 1 -- digits
select count(distinct qty), sum(qty) from sales
select min(region), max(at), min(amount), max(score), every(paid), bool_or(paid), bit_and(qty), bit_or(qty), bit_xor(qty) from sales
select min(day), max(clock), max(nums) from events
select region, max(x), min(-x) from (select region, '-Infinity'::float8 * id x from sales) s group by 1
select sum(at - '2024-03-01'), avg(at - '2024-03-01'), min(at - '2024-03-10'), max(at - '2024-03-10') from sales
select stddev(qty), variance(amount), var_pop(score), stddev_pop(qty), var_samp(qty), stddev_samp(score) from sales -- digits
select stddev(score), var_pop(score), corr(score, qty) from sales where id = 1
select corr(score, qty), covar_pop(score, qty), regr_slope(score, id), regr_intercept(score, id), regr_r2(score, id) from sales -- digits
select corr(score, 1), regr_slope(score, 1) from sales
select array_agg(region order by id desc), array_agg(distinct buyer), array_agg(id order by amount) filter (where paid) from sales
select string_agg(distinct region, ', '), string_agg(id::text, '-' order by qty, id desc), string_agg(region, null order by id) from sales
select string_agg(id::text, '' order by id desc), string_agg(id::text, '' order by id) from sales
select region, string_agg(id::text, ',' order by id desc), array_agg(id order by id), array_agg(qty order by amount) from sales group by 1
select string_agg(region, id::text) from sales -- refused
select percentile_cont(0.3) within group (order by amount), percentile_cont(0.9) within group (order by qty desc) from sales
select region, percentile_disc(0.5) within group (order by amount), mode() within group (order by qty) from sales group by 1
select percentile_disc(array[0, 0.5, 1]) within group (order by at), mode() within group (order by region desc) from sales
select percentile_cont(2) within group (order by qty) from sales
select percentile_cont(0.5) within group (order by qty) from sales where false
select sum(region) from sales
select median(qty) from sales
select sum(sum(qty)) from sales
select id from sales where count(*) > 1
-- Groups
select qty % 2 as odd, count(*) from sales group by odd
select qty % 2 as qty, count(*) from sales group by qty
select (qty % 2) + 1, sum(qty % 2) from sales s group by s.qty % 2
select 'all', 1, count(*) from sales group by 1, 2
select 'all', count(*) from sales where false group by 1
select region, region from sales group by 1, 2, region
select qty::bigint, qty::text, count(*) from sales group by 1, 2
select id, count(*) from sales group by region
select count(*) from sales group by 1
select count(*) as n from sales having n > 1
select 1 from sales having true
select count(*) from sales having false
select count(*) from sales group by ()
select region, paid, count(*), grouping(region, paid), grouping(paid) from sales group by cube (region, paid)
select buyer, upper(region), sum(qty), grouping(upper(region)) from sales group by buyer, rollup (upper(region))
select region, buyer, avg(qty + 1) from sales group by grouping sets ((region), (buyer), ()) -- digits
select region, count(*) from sales group by grouping sets ((region), (region))
select region, count(*) from sales where false group by rollup (region)
select region, count(region), count(distinct qty) from sales group by rollup (1) having region is null
select coalesce(region, 'all'), sum(qty) from sales where region = 'north' group by rollup (region)
select count(*) from sales group by doc::json
-- Windows
select id, row_number() over w, rank() over w, ntile(3) over w from sales window w as (order by id desc)
select id, dense_rank() over w, percent_rank() over w, cume_dist() over w, sum(qty) over w from sales window w as (order by qty)
select id, ntile(4) over (order by id), rank() over (), row_number() over (order by id) - 3 from sales
select g, ntile(4) over (order by g) from generate_series(1, 10) g
select id, sum(qty) over (w order by id), count(*) over w from sales window w as (partition by region)
select id, lag(amount) over w, lead(region, 2) over w, lag(buyer, 1, -1) over w, lead(buyer, 1, id) over w, lag(id, -1) over w from sales window w as (order by id)
select id, first_value(region) over w, last_value(region) over w, nth_value(id, 2) over w from sales window w as (order by id desc)
select id, sum(amount) over w, min(qty) over w, count(buyer) over w, avg(qty + 1) over w from sales window w as (order by id rows between 1 following and 2 following)
select id, sum(score) over w, avg(score) over w, max(region) over w from sales window w as (order by id rows current row) -- digits
select n, sum(x) over (order by n rows 1 preceding) from (values (1, 1e20::float8), (2, 1), (3, 1), (4, 1)) v(n, x)
select id, array_agg(id) over w, bool_and(paid) over w, string_agg(region, ',') over w from sales window w as (order by id)
select id, count(*) over (order by at range between interval '1 day' preceding and current row) from sales
select id, count(*) over (order by day range '90 days' preceding) from events
select id, sum(id) over (order by qty range between 1 preceding and 1 following), sum(id) over (order by qty groups 1 preceding) from sales
select id, count(*) over (order by amount desc range 10 preceding), count(*) over (order by region, paid) from sales
select id, sum(id) over (order by at - '2024-03-10'), sum(id) over (order by paid) from sales
select id, count(*) filter (where paid) over (order by id), sum(qty) over (order by id rows between current row and unbounded following) from sales
select region, sum(qty), round(100.0 * sum(qty) / sum(sum(qty)) over (), 1), rank() over (order by sum(qty) desc) from sales group by 1
select * from (select id, row_number() over (partition by region order by amount desc) n from sales) s where n = 1
select * from (select id, count(*) over () from sales) s where id = 1
select id, lead(id) over (order by id), count(*) over () from sales order by id limit 2
select id, lag(doc::jsonb) over (order by id) ->> 'os' from sales
select count(distinct qty) over () from sales
select row_number() from sales
select id from sales where row_number() over () = 1
select sum(id) over w from sales
select sum(id) over (order by id rows -1 preceding) from sales
select sum(id) over (order by id rows between 1 preceding and 1 following exclude current row) from sales -- refused
select lag(id, qty) over (order by id) from sales -- refused
select bit_or(qty) over (order by id rows 1 preceding) from sales -- refused
select name, count(*) from members group by id
select m.*, sum(amount) from members m full join sales s on s.buyer = m.id group by m.id
select id from members group by 1 having name is not null order by tags, id
select rank() over (order by name), unnest(tags), (select count(*) from buyers b where b.name = m.name) from members m group by id
select name, region, count(*) from members m join sales s on s.buyer = m.id group by m.id, rollup (region)
select name from members group by rollup (id)
select b.name from members a, members b group by a.id
select name from (select * from members) m group by id
select name from buyers group by buyer
