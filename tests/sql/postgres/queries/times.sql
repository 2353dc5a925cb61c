-- Dates, times and intervals.
select extract(year from at), extract(month from at), extract(dow from at), extract(second from at), extract(epoch from at), extract(milliseconds from at), extract('hour' from at) from sales
select extract(epoch from day), extract(week from day), extract(isoyear from day), extract(hour from clock), extract(epoch from clock), date_part('hour', day) from events
select extract(hour from day) from events
select extract(day from clock) from events
select date_part('fortnight', at) from sales
select u, t, date_part(u, t::timestamp), date_trunc(u, t::timestamp) from unnest('{microseconds,milliseconds,second,minute,HOUR,day,week,month,quarter,year,decade,century,millennium}'::text[]) u, unnest(array['2000-12-31 23:59:58.123456', '1969-07-20 20:17:40.5', '9999-12-31', '0044-03-15 BC']) t
select u, date_part(u, day), date_part(u, day + clock) from unnest('{dow,isodow,doy,isoyear,epoch}'::text[]) u, events
select u, date_part(u, i), date_trunc(u, i) from unnest('{milliseconds,second,minute,hour,day,month,quarter,year,decade}'::text[]) u, (values (interval '14 years 5 mons 40 days 30:10:05.2567'), (interval '-17 mons -1 day -01:02:03.5')) v(i)
select extract(epoch from interval '1 year 1 mon 1 day 1.5 s'), extract(day from max(at) - min(at)) from sales
select floor(extract(epoch from at)/60)*60 as time, count(*) from sales where at between '2024-03-09T00:00:00Z' and '2024-03-10T12:00:00.123Z' group by 1 order by 1
select to_timestamp(floor(extract(epoch from at) / 300) * 300), to_timestamp(bytes), to_timestamp(score), to_timestamp(1700000000123 / 1000.0) from sales
select date_bin('15 minutes', at, timestamp '2024-01-01'), date_bin('7 days', at, '2030-01-01 00:00:01') from sales
select date_bin('1 month', at, '2024-01-01') from sales
select date_bin('0', at, '2024-01-01') from sales
select day + 7, 7 + day, day - 365, day - date '2000-01-01', day - '2024-01-01', day + clock, day + interval '1 year', day - interval '1 mon 1 hour' from events
select clock + interval '90 minutes', clock - interval '1 day 1 s', clock - time '12:00', clock::interval, (interval '25 hours')::time from events
select at + interval '1 mon 1 day 1 hour', interval '1 week' + at, at + '1 day', at - timestamp '2024-03-11 01:00', at - date '2024-03-10', at - null::interval from sales
select at + 1 from sales
select timestamp '2024-01-01' + interval '100000000 years'
select qty * interval '1 day', interval '1 mon 1 day 1 hour' * score, interval '1 year 5 days' / amount, -(interval '1 day -1 hour' * id), interval '1 day' - interval '25 hours' from sales
select interval '1 day' / qty from sales
select interval '90' day, interval '-3' month, interval '1.5 hours', (qty || ' days')::interval from sales
select interval '1 2:03' day to minute -- refused
select interval '1 day' = interval '24 hours', interval '1 mon' < interval '31 days', at - '2024-03-09' > interval '30 hours', at - '2024-03-09' between '24 hours' and '48 hours' from sales
select i from (values (interval '1 day'), (interval '30 hours'), (interval '1 mon'), (interval '40 days')) v(i) order by i
select min(i), max(i), sum(i), avg(i), greatest(interval '1 day', interval '30 hours') from (values (interval '1 day'), (interval '1000 hours'), (interval '1 mon')) v(i)
select distinct i from (values (interval '1 day'), (interval '24 hours')) v(i)
select i, count(*), max(i::text), (select i + i) from (values (interval '1 day'), (interval '24 hours'), (null)) v(i) group by i
select qty * interval '1 day', count(*) from sales group by rollup (1)
select distinct interval '1 day' from sales
select interval '1 day' from sales group by 1
select buyer, (select count(*) from (select distinct qty * interval '1 day' from sales s where s.buyer = b.buyer) d) from buyers b
select buyer, (select qty * interval '1 day' from sales s where s.buyer = b.buyer group by 1 order by 1 limit 1) from buyers b
select justify_days(i), justify_hours(i), justify_interval(i) from unnest('{"65 days 50 hours","1 mon -1 hour","-1 mon 5 days","1 day -49 hours"}'::interval[]) i
select age(at, day), age(day, at), age(day, date '2023-01-31'), age(day) = age(current_date, day) from sales, events
select make_date(2024, id, 29), make_time(id, qty, score), make_timestamp(2024, 2, id, 24, 0, 0), make_date(-44, 3, 15) from sales
select make_interval(1, 2, 3, 4, 5, 6, 7.5), make_interval(days => qty, secs => score), make_interval() from sales
select make_date(2023, 2, 29)
select make_time(24, 0, 1)
select at::date, at::time, date(at), date('2024-01-02'), timestamp '1969-12-31 23:00'::date, timestamp '1969-12-31 23:00'::time from sales
select * from generate_series(timestamp '2024-01-31', '2024-05-01', '1 month')
select generate_series(max(at), min(at), interval '-1 week') from sales
select generate_series(at, at, '0') from sales
select at + $1, date_trunc($2, at), to_char(at, $3) from sales -- parameters: ["1 day", "month", "YYYY"]
select at + interval '1 day' * 2, at::date - interval '1' day, interval '1 day'::text, interval '1 hour' + at > at from sales
select (at, at + interval '1 day') overlaps (date '2024-03-10', date '2024-03-11') from sales -- refused
select extract(epoch from at) * 1000, (extract(epoch from at) * 1000)::bigint, extract(year from at)::text, extract(month from at) = 3, extract(year from at) * 100 + extract(month from at) from sales
select extract(epoch from at - lag(at) over (order by id)) / 60 from sales -- digits
select timestamp 'epoch' + bytes * interval '1 second', timestamp 'epoch' + 1700000000123 * interval '1 millisecond' from sales
select cast(date_trunc('week', at + interval '1 day') as date) + interval '-1 day', extract(days from at), extract(isodow from at), extract(quarter from at) from sales
select to_timestamp(1700000000000)
select to_timestamp(1700000000000000)
select age(timestamp '2024-03-01', timestamp '2023-01-31 12:00'), age('2024-03-31'::date, '2024-02-29')

-- Templates.
select to_char(at, 'YYYY-MM-DD"T"HH24:MI:SS.MS'), to_char(at, 'FMDay, FMDDth FMMonth yyyy FMHH12:MI am'), to_char(at, ''), to_char(at, region) from sales
select p, to_char(day + clock + interval '0.012345 s', p), to_char(day + clock, 'FM' || p), to_char(day, lower(p)) from events, string_to_table('YYYY YYY YY Y IYYY IYY IY I CC Q MM WW IW W DDD IDDD DD D ID J MONTH Month MON Mon DAY Day DY Dy AD B.C. HH HH24 MI SS SSSS MS US FF1 FF4 PM A.M. TZ TZH:TZM OF DDTH "Q"Q Hello Yyyy \"', ' ') p
select to_char(clock, 'HH12:MI AM'), to_char(interval '1 year 2 mons 3 days 40:05:06.7', 'YYYY MM DD HH24:MI:SS.MS') from events
select to_char(at, 'RM') from sales -- refused
select to_char(at, 'TMMonth') from sales -- refused
select n::float8, p, to_char(n, p), to_char(n::float8, p), to_char(n::int, p) from unnest(array[0, 0.5, -0.004, 1, -12.345, 99.995, 1234.5, -1234567.891]) n, string_to_table('999|000|0999|990.99|999.99|9,999.00|9G999G999D99|FM999.99|FM990.00|FM9,999,990.09|fm000|S999|FMS990.0|999MI|FM999MI|$9,999.99|990.9%|99 99|"No "9|999.|9999999.9999999999', '|') p
select to_char(big, 'FM9,999,999,999,999,999,999') from events
select to_char(1, '9.9,9') -- refused
select to_char(1, 'RN') -- refused
select to_char(1, '9.9EEEE') -- refused
select to_date(to_char(day, p), p) from events, string_to_table('YYYY-MM-DD|YYYYMMDD|DD/MM/YY|DD Mon YYYY|Day, Month DDth, YYYY|YYYY DDD|YYYY-MM|DDMONYYYY', '|') p
select to_timestamp(to_char(at, p), p) from sales, string_to_table('YYYY-MM-DD HH24:MI:SS|YYYYMMDDHH24MISS|MM/DD/YYYY HH:MI AM|YYYY-MM-DD"T"HH24:MI:SS.US"Z"|HH24:MI', '|') p
select to_date(' 2024/3/9 rest', 'YYYY-MM-DD'), to_date('2024', 'YYYY-MM-DD'), to_date('2024  -  03', 'YYYY-MM'), to_timestamp('2024 1.3', 'YYYY SS.MS')
select to_timestamp('2024 10 -03:30', 'YYYY HH24 TZH:TZM'), to_timestamp('2024 10-03', 'YYYY HH24TZH'), to_timestamp('2024 10 +03', 'YYYY HH24 TZH'), to_timestamp('2024 10-03', 'YYYY HH24 TZH')
select to_date('2023-02-29', 'YYYY-MM-DD')
select to_date(region, 'YYYY') from sales
select to_timestamp('2024 13', 'YYYY HH')
select to_timestamp('2024 24', 'YYYY HH24')
select to_date('2024 10', 'IYYY IW') -- refused
select to_char(avg(amount), 'FM990.00'), to_char(count(*), '000'), to_char(sum(score), '999D9'), to_char(1::smallint, '9'), to_char(1.2345678::real, '9.9999999') from sales
select n::float8, p, to_char(n, p) from unnest(array[0, 0.5, -0.5, 7, -12.3, 100, 12345]) n, string_to_table('MI999|FM9.9|FM0.99|FM9.00|FM999.|9,9|,999|999,|FM99.99%|S000|FMS999|x|FM$9,990.00|9 9 0.0|0|909|FM90.90|999.99MI', '|') p
select to_char(1, ''), to_char(null::int, '9')
select to_timestamp('2024-03-10T01:02:03', 'YYYY-MM-DDTHH24:MI:SS')
select to_timestamp('2024-03-10T01:02:03', 'YYYY-MM-DD HH24:MI:SS')
select to_date('20240310', 'YYYY-MM-DD')
select to_date('', 'YYYY'), to_date('0000-00-00', 'YYYY-MM-DD'), to_date('24-3-1', 'YYYY-MM-DD')

-- Time zones.
select at at time zone 'UTC'::text, (at at time zone 'UTC')::date, at at time zone 'UTC' + interval '1 hour' from sales
select clock at time zone 'UTC' from events -- refused
select z, at at time zone z, at at time zone 'UTC' at time zone z from sales, unnest('{America/New_York,asia/kolkata,UTC+3,-05:30,+02,CET,PST,Etc/GMT+4,EST5EDT,NULL}'::text[]) z
select at at time zone interval '2 hours', timezone('Europe/Berlin', at), date_trunc('day', at::timestamptz, 'Asia/Tokyo') from sales
select at at time zone 'Nowhere' from sales
select at at time zone '+0530' from sales -- error
set time zone 'America/New_York'
select now() = current_timestamp, current_date = now()::date, localtimestamp = now()::timestamp, localtime = now()::time, now() - now(), now() > '2024-01-01'
select now(), current_date, localtimestamp, localtime, current_timestamp where false
select count(*) from sales where at < now() - interval '1 hour' and at < current_date - 1
select count(*) from sales where rowtime > now() - interval '1 hour' -- rows: 5
select t, t::timestamptz, t at time zone 'Europe/Berlin', t < timestamptz '2024-03-10 07:15Z' from unnest('{2024-03-10 02:30,2024-11-03 01:30,2024-03-31 02:30,2024-10-27 02:30,1800-01-01,9999-12-31}'::timestamp[]) t
select t, t::date, t::time, t::timestamp, date_trunc('hour', t), date_trunc('day', t), extract(hour from t), extract(timezone from t), extract(epoch from t), to_char(t, 'HH24 TZ OF'), to_json(t) from generate_series(timestamptz '2024-11-02 22:30', '2024-11-03 04:00', '45 minutes') t
select t + interval '1 day', t + interval '24 hours', t - interval '4 mons 6 days', t - timestamptz '2024-03-11', age(t, '2024-04-01'), date_bin('1 day', t, '2024-01-01') from generate_series(timestamptz '2024-03-09 00:30', '2024-03-09 04:00', '1 hour') t
select d, count(id) from generate_series(date '2024-03-09', date '2024-03-12', interval '1 day') d left join sales on at::date = d group by 1 order by 1
select day::timestamptz, date_trunc('month', day), day at time zone 'UTC', extract(epoch from day), to_char(day, 'DD TZ') from events
select to_timestamp(0), to_timestamp('2024-03-10 02:30', 'YYYY-MM-DD HH24:MI'), make_timestamptz(2024, 7, 1, 0, 0, 0), make_timestamptz(2024, 7, 1, 0, 0, 0, '+02'), make_timestamptz(2024, 7, 1, 0, 0, 0, 'Asia/Tokyo')
set time zone 'Asia/Kathmandu'
select date_trunc('hour', t), extract(timezone_hour from t), extract(timezone_minute from t), to_char(t, 'OF TZ'), to_json(t) from (select at at time zone 'UTC' t from sales) s
set time zone 'America/Sao_Paulo'
select date '2018-11-04'::timestamptz, date_trunc('day', timestamptz '2018-11-04 12:00')
set time zone -3
select at::timestamptz, date_trunc('day', at at time zone 'UTC') from sales
