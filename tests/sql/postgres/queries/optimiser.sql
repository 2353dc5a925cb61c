-- Orders and constants that do not hold above an operator
select a, b from (select a, 1 b from sparse) t group by rollup(a, b) order by b desc, a
select a, b from (select b a, b from pairs offset 0) t group by cube(a, b) order by a, b
select a, b, count(*) from (select * from pairs order by a, b, c limit 6) t group by cube(a, b) order by 1, 2, 3
select c a, c b, 1 c from pairs union all select a, 1, b from pairs order by a, b, c
select p.a, s.k from pairs p left join (select a, 1 k from sparse) s on p.a = s.a order by k, a
select p.a, s.b from pairs p left join sparse s on p.a = s.a and s.b = 2 order by 2, 1
select k, count(*) from pairs p full join (select a, 1 k from sparse) s on p.a = s.a group by k
select p.a, rank() over (partition by k order by p.a) from (select a, 1 k from sparse) s right join pairs p on p.a > s.a
select p.b, s.a from (select * from pairs order by a limit 6) s join (select * from pairs order by b limit 6) p on p.b = s.b order by 1, 2
select a, max(b) over (order by a) m from pairs order by m, a
select min(b) over (order by a) m from pairs order by m desc nulls last
select max(b) over (order by a) m from pairs order by m
select count(b) over (order by a range between current row and unbounded following) m from pairs order by m
select a, count(*) over (partition by a order by b) m from sparse order by a, m desc
select a, row_number() over () from (select a from pairs order by a desc) t
select a > 1, b from (select * from pairs order by a, b limit 7) t order by 1, 2
select a > 1 or b > 1 from (select * from pairs order by a, b limit 7) t order by 1
select a > 0 and null from (select * from pairs order by a limit 7) t order by 1 desc nulls last
select -x from (select a::float8 x from pairs order by 1 limit 7) t order by 1 desc
select x::real, b from (select a + 2000000000 x, b from pairs order by 1, 2 limit 7) t order by 1, 2
select b, rank() over (order by t.b) from (select -1 a, 0 b) t full join (select a from pairs) p using (a)
select p.a, s.b from (select * from pairs order by b limit 6) s join (select * from pairs order by a limit 7) p on p.a * 0 = s.a * 0 order by 1, 2

-- Keys that are not unique
select g.a, g.n from pairs p left join (select a, count(*) n from sparse group by a) g on p.b = g.n order by 1, 2 desc
select g.a, g.n from pairs p left join (select a, count(*) n from sparse group by a) g on p.b = g.n order by 1, 2
select count(*) from (select distinct g.a, g.n from pairs p left join (select a, count(*) n from sparse group by a) g on p.b = g.n) t
select a, count(*) from sparse group by rollup(a) order by 1, 2 desc
select p.a from pairs p left join (select a from sparse group by grouping sets ((a), (a))) g on p.a = g.a
select p.a from pairs p left join (select g.a from (select distinct a from sparse) g, pairs) g on p.a = g.a
select p.a from pairs p left join (select distinct a from sparse union all select distinct a from pairs) g on p.a = g.a
select p.a from pairs p left join (select rank() over (order by a) r from pairs) g on p.a = g.r
select count(*) from (select distinct 1, 2 from pairs where a > 9) t
with recursive r(a, b) as (select a, count(*) from pairs group by a union all select a, b + 1 from r where b < 3) select * from r order by a, b desc

-- Conditions
select a, (a = 1 or a = 2) and (a = 3 or a = 4) from pairs
select a from (select a, a b from pairs) t where not (a in (1, 2, 5, 6) and b in (3, 4, 7, 8))
select a, a in (1, 2, 5, 6) and (true and a in (3, 4, 7, 8)) from pairs
select * from pairs where (a = b or a = c) and (a = 1 or a = 2)
select * from pairs where (a = b or a = c) and a not in (1, 5, 6, 7)
select a, x = 0 or x = 5 or x = 6 or x = 7 from (select a, -(a::float8) x from pairs) t
select a # a, (a # b) # a, a & (a | b), a | (a & b), -(a & b), -(a | b) from pairs
select count(*) & -count(*), count(*) | -count(*) from pairs
select * from (select a, 1 k from pairs) t where k = a and a = 1
select * from (select a, 1 k from pairs where a = 1) t where k = a
select * from (select a, 1 k from pairs where a >= 1) t where k < a
select * from (select a, null::int k from pairs where a > 1) t where a > k
select * from pairs p join sparse s on 1 = p.a where p.a = 1
select * from pairs p join sparse s on p.a >= 1 and 1 < p.a
select * from pairs p join sparse s on p.a = s.a and 1 = s.a where p.a = 1
select * from pairs p join sparse s on p.a is not distinct from s.a join pairs q on q.b = s.b
select * from pairs p join sparse s on p.a is not distinct from s.a where p.b = s.b
select * from pairs p join sparse s on not (p.a is distinct from s.a), pairs q where q.b = s.b
select a from pairs where (a * 0.7)::int = 1
select a from pairs where a::text = '01'
select a, a::text like '%', a::text not like '%' from pairs
select a, a = all (select 1 where false), (select count(*) from pairs having false) is null from pairs
select 1 in ((select 1), 2)
select case a when 1 then 1 when 1 then 2 when null then 3 else 4 end, case -(a::float8) when 0 then 1 when 5 then 2 end from pairs

-- Windows in opposite orders
select a, count(*) over (order by a desc), nth_value(a, 2) over (order by a), lag(a) over (order by a desc), last_value(a) over (order by a) from pairs
select a, count(*) over (order by a desc), array_agg(a) over (order by a), string_agg(a::text, ',') over (order by a) from pairs
select a, json_agg(a) over (order by a), array_agg(a) over (order by a range 1 preceding) from (select a from pairs order by a desc limit 6) t

-- Limits
select a, max(c) from sparse group by a order by 2 desc, 1 limit 2
select max(c) from sparse group by a order by 1 desc limit 2
select min(c) from sparse group by a order by 1 limit 4
select distinct a from pairs order by a desc limit 2
select a, count(*) over (order by a rows between current row and unbounded following) from pairs order by a limit 1
select a, ntile(3) over (order by a rows 1 preceding), lead(a, 3) over (order by a rows 1 preceding) from pairs order by a limit 3
select count(*) from (select * from (select a from pairs order by a limit 5 offset 1) t order by a desc offset 2) u
select * from (select * from pairs order by a, b limit 3 offset 2) t order by a, b, c limit 2
