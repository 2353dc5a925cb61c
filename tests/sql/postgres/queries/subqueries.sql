-- Without references to the enclosing query
select id, (select name from buyers where buyer = 2), (select 1 where false), (select count(*) from buyers) from sales
select (select 1 where false) is null, coalesce((select id from sales where id > 9), 0)
select (select id from sales)
select (select id, qty from sales)
select (select id from sales order by amount desc nulls last limit 1)
select region from sales group by 1 having sum(qty) > (select max(buyer) + 1 from buyers)
select sum(qty + (select 1)), (select (select max(id) from events)) from sales
select id from sales where exists (select from buyers) and not exists (select 1 from buyers where buyer > 5)
select buyer, buyer in (select buyer from sales), buyer not in (select buyer from sales) from buyers
select id, buyer in (select buyer from buyers), buyer not in (select 1 where false) from sales
select id from sales where buyer not in (select buyer from buyers where buyer > 1)
select id from sales where buyer not in (select buyer from buyers where false)
select buyer from buyers where buyer not in (select buyer from sales) or name = 'ann'
select buyer from buyers where not (buyer in (select buyer from sales))
select id from sales where id + 1 in (select id from events)
select id from sales where 3 in (select buyer from buyers) and '9' not in (select buyer from buyers)
select id from sales where (region, qty) in (select region, max(qty) from sales group by 1)
select id from sales where (buyer, qty) not in (select buyer, 3 from sales)
select id, qty > all (select buyer from sales), qty >= all (select buyer from buyers), qty < any (select buyer from sales) from sales
select id from sales where id = any (select id from events) and id <> all (select buyer from buyers)
select qty + 1, qty + 1 in (select buyer from buyers), count(*) in (select 2) from sales group by qty + 1
select id from sales where id in (select id from sales order by amount limit 2)
select array(select id from sales order by amount desc), array(select 1 where false)
-- Correlated
select id, (select name from buyers b where b.buyer = s.buyer) from sales s
select name, (select id from sales s where s.buyer = b.buyer) from buyers b
select name, (select id from sales s where s.qty = b.buyer) from buyers b where buyer < 3
select name, (select count(*) from sales s where s.buyer = b.buyer), (select coalesce(sum(qty), -1) + b.buyer from sales s where s.buyer = b.buyer) from buyers b
select name from buyers b where (select count(*) from sales s where s.buyer = b.buyer) = 0
select name, (select count(*) from sales s where s.buyer = b.buyer having count(*) < 2) from buyers b
select name, (select count(*) from sales s where s.buyer = b.buyer group by s.buyer) from buyers b
select name, (select count(distinct qty) from sales s where s.buyer = b.buyer) from buyers b
select name, (select id from sales s where s.buyer = b.buyer order by at desc limit 1) from buyers b
select id, (select id from sales t where t.id > s.id order by id offset 1 limit 1) from sales s
select id, (select sum(qty) from sales t where t.id <= s.id), (select count(*) from sales t where t.region is not distinct from s.region) from sales s
select id, (select s.qty + 1), (select max(buyer) + s.id from buyers), (select sum(b.buyer * s.qty) from buyers b) from sales s
select id from sales s where amount > (select avg(amount) from sales t where t.region = s.region)
select name, exists (select from sales s where s.buyer = b.buyer), case when not exists (select from sales where qty > b.buyer) then 1 end from buyers b
select name from buyers b where exists (select 1 from sales s where s.buyer = b.buyer and not paid) or buyer = 3
select name from buyers b where exists (select count(*) from sales s where s.buyer = b.buyer)
select name from buyers b where exists (select 1 from sales s where s.qty = b.buyer offset 1)
select name from buyers b where exists (select 1 from sales s where s.buyer = b.buyer group by paid having count(*) > 1)
select id from sales s where exists (select * from sales t where t.buyer = s.buyer and t.id <> s.id)
select id from sales s where not exists (select 1 from buyers where s.paid)
select id from sales s where qty not in (select buyer from sales t where t.id > s.id)
select id from sales s where qty in (select max(qty) from sales t where t.region = s.region)
select name from buyers b where exists (select from sales s where s.buyer = b.buyer and exists (select from events e where e.id = s.id and e.id > b.buyer + 0))
select name, (select max((select count(*) from events e where e.id between b.buyer and s.id)) from sales s) from buyers b
select name from buyers b where not exists (select from sales s where not exists (select from events e where e.id = s.qty + b.buyer))
select buyer, (select name from buyers b where b.buyer = s.buyer), count(*) from sales s group by buyer
select (select name from buyers b where b.buyer = s.buyer), count(*) from sales s group by 1
select (select name from buyers b where b.buyer = s.buyer) from sales s group by region
select sum((select count(*) from sales s where s.buyer = b.buyer)) from buyers b
select (select max(s.id)) from sales s -- refused
select name from buyers b order by (select sum(qty) from sales s where s.buyer = b.buyer) desc
select name, array(select id from sales s where s.buyer = b.buyer order by id desc) from buyers b
select id, array(select 'x' || tag from unnest(tags) tag), (select sum(n) from unnest(nums) n) from events
select id from events where exists (select from unnest(tags) tag where tag like 'b%')
select id, (select count(*) from sales t where t.id < s.id) from (select id from sales order by id desc limit 2) s
select name, id from buyers b join sales s on s.id = (select max(id) from sales t where t.buyer = b.buyer)
select name, id from buyers b left join sales s on s.id = (select max(id) from sales t where t.buyer = b.buyer)
select name, id from buyers b left join sales s on s.buyer = b.buyer and s.id in (select id from events)
select name, (with own as (select qty from sales where buyer = b.buyer) select max(qty) from own) from buyers b
-- LATERAL
select name, s.* from buyers b, lateral (select id from sales where buyer = b.buyer order by amount desc limit 1) s
select name, s.* from buyers b left join lateral (select id, 1 one from sales where buyer = b.buyer order by id limit 1) s on true
select name, s.* from buyers b cross join lateral (select count(*), sum(qty) from sales where buyer = b.buyer) s
select id, total, twice from sales, lateral (select amount * qty as total) t, lateral (select total * 2 as twice) u
select id, v.* from sales, lateral (values ('qty', qty), ('buyer', buyer)) v(name, value)
select name, s.* from buyers b, lateral (select id, rank() over (order by qty) from sales where qty >= b.buyer) s
select name, s.* from buyers b, lateral (select qty from sales where buyer = b.buyer union select 0) s
select * from buyers b, (select b.buyer) s
select id from sales where qty in ((select min(qty) from sales), 2)
select id from sales where qty not in ((select min(qty) from sales where qty in ((select 1), 3)) + 1, (select 5))
select id from sales where qty in ((select 1) union (select 2))
with w as (select n from generate_series(1, 1000) n order by random() limit 10) select count(*) from w a join w b using (n)
with w as (select id, doc::json from sales order by amount desc limit 3) select id, doc ->> 'os', (select count(*) from w) from w
with w as (select id from sales where qty > (select min(qty) from sales) order by id limit 3), v as (select a.id from w a, w b order by 1 limit 4) select * from v union all select * from v
with w as (select id from sales where id > $1 order by id limit $2) select * from w a where exists (select from w b where b.id > a.id) -- parameters: ["1", "3"]
with w as (select id from sales where id > $1 order by id limit 2) select * from w a, w b -- parameters: ["1"]
with w as (select id from sales limit 0) select count(*) from w a, w b
with recursive w as (select id from sales order by id limit 3), r(n) as (select min(id) from w union all select n + 1 from r join w on id = n) select * from r
select (with w as (select id from sales s where s.buyer = b.buyer order by id limit 1) select x.id + y.id from w x, w y) from buyers b -- refused
