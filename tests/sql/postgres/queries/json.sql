-- json and jsonb.
select doc::json, doc::jsonb, doc::jsonb::json, doc::json::jsonb::text from sales
select ' {"b" : 1 , "aa":[ 1,2 ],"a":{ }, "b":2} '::json, ' {"b" : 1 , "aa":[ 1,2 ],"a":{ }, "b":2} '::jsonb
select '[1.10, 1e3, 1.5E-3, -0, -0.0, 0e2, 12.345e+1, 123456789012345678901234567890123456789012.5, 1e400]'::jsonb
select '"\u00e4\/\n\u001f\ud83d\ude00"'::jsonb, '"\u00e4\n"'::json #>> '{}', '{"\u0061":1}'::json -> 'a'
select region::json from sales
select region::jsonb from sales
select ''::json
select '[1,]'::jsonb
select '1 2'::json
select '"\u0000"'::jsonb
select '"\ud83d"'::jsonb
select '1e999999999'::jsonb
select (repeat('[', 200) || repeat(']', 200))::jsonb -- refused
select repeat('[', 1000000)::json -- error
select doc::json -> 'geo', doc::jsonb -> 'geo', doc::json ->> 'os', doc::jsonb ->> 'geo', (doc::json -> 'geo' ->> 'zip')::int from sales
select doc::json #> '{geo,zip}', doc::jsonb #>> array['geo', 'zip'], doc::jsonb #> '{}', doc::json #> '{geo,NULL}' from sales
select n, j::json -> n, j::jsonb -> n, j::json ->> n, j::jsonb #>> array[n::text] from unnest(array['[1.0, "a",null,[ 2]]', '{"0":1}', '7', '"s"']) j, generate_series(-5, 4) n
select '{"a":1,"a":2}'::json -> 'a', '{"a":null}'::json -> 'a', '{"a":null}'::json ->> 'a', '[1]'::json -> '0', '{"north":1}'::json -> region from sales
select (doc::jsonb)['geo']['zip'], ('[1,2]'::jsonb)[qty] as element from sales
select doc ->> 'os' from sales
select json_extract_path(doc::json, 'geo'), jsonb_extract_path(doc::jsonb, 'geo'), json_extract_path_text(doc::json, 'geo', 'zip'), jsonb_extract_path_text(doc::jsonb, 'os') from sales
select doc::json ->> 'os' as os, count(*) from sales where doc::json ->> 'os' <> 'x' group by 1 order by 1
select j -> 'os', j || '{"n":1}' from (select coalesce(doc::jsonb, '{}') j from sales) s
select ('{"a":1.5}'::jsonb -> 'a')::float8, ('{"a":2}'::jsonb -> 'a')::int, 'true'::jsonb::boolean, '1.5'::jsonb::int
select '"1"'::jsonb::int -- error
select v, json_typeof(v), jsonb_typeof(v::jsonb) from json_array_elements('[1, "a", null, true, [ ], {}, -2]') v
select json_array_length('[1,[2,3]]'), jsonb_array_length('[]'), json_typeof(null)
select json_array_length(doc::json) from sales
select json_array_elements_text('[1, "a", null, {"a": 1}]')
select jsonb_array_elements('[{"a":1},{"a":2}]') -> 'a'
select value from jsonb_array_elements_text('["a","b"]')
select id, e.value, e from events, jsonb_array_elements(to_jsonb(tags)) e
select id, json_object_keys(doc::json), jsonb_object_keys(doc::jsonb) from sales
select json_object_keys('[]')
select id, key, value from sales, jsonb_each(doc::jsonb)
select * from json_each_text('{"a":"x","b":null,"c":[1]}')
select doc::jsonb @> '{"os":"ios"}', '{"geo":{}}' <@ doc::jsonb, doc::jsonb ? 'geo', doc::jsonb ?| array['geo', 'x'], doc::jsonb ?& '{os,geo}' from sales
with v as (select jsonb_array_elements('[1, 1.0, 10, -1, -1.5, 0, 0.5, "a", "ab", "1", null, true, false, [], {}, [1], [1,1], [[1]], ["a",1], {"a":1}, {"a":[1]}, {"a":[1,2],"b":1}, [{"a":1,"b":2}], [{"a":1}]]') j) select a.j, b.j, a.j @> b.j, a.j = b.j, a.j < b.j, a.j || b.j, a.j ? 'a' from v a, v b
select j from jsonb_array_elements('[10, 9, "a", null, [1], -3]') j order by j
select count(*) from sales where doc::jsonb = '{ "os":"ios" }' or doc::jsonb -> 'os' in ('"web"')
select distinct j from jsonb_array_elements('[1, 1.0]') j
select j, j ->> 0, count(*), count(distinct j::text) from jsonb_array_elements('[[1], [1.0], [2]]') j group by j order by j
select distinct doc::jsonb -> 'os', 1 from sales order by 1
select doc::jsonb -> 'os', count(distinct buyer) from sales group by 1 having doc::jsonb -> 'os' <> '"web"'
select count(*) from (select '1'::jsonb union select '1.0') u
select doc::jsonb - 'os', doc::jsonb - array['os', 'geo'], '["a",1,"b"]'::jsonb - 'a', '[1,2,3]'::jsonb - qty, '[1,2]'::jsonb - -1 from sales
select '1'::jsonb - 'a'
select jsonb_pretty('{"a":[1,{"b":null}],"c":{},"d":[]}'), jsonb_pretty('1'), jsonb_strip_nulls('{"a":null,"b":[null,{"c":null}]}')
select to_json(region), to_json(amount), to_json(score), to_json(paid), to_json(at), to_json(at::timestamptz), to_json(doc), to_json(doc::json) from sales
select to_json(tags), to_jsonb(nums), array_to_json(nums), to_json(day), to_json(clock), to_jsonb(big) from events
select to_json('NaN'::float8), to_json(1e20::float8), to_jsonb(1e20::float8), to_json(interval '1 day'), to_json('\x01'::bytea)
select json_build_object('id', id, 'r', region, 'd', doc::json, id, null), jsonb_build_object('paid', paid, 'a', json_build_array(amount, 'x')) from sales
select json_build_object(), json_build_array(), jsonb_build_array(null, 1, array[1, 2])
select json_build_object('a')
select json_build_object(region, 1) from sales -- error
select json_agg(region order by id), jsonb_agg(amount order by id desc), json_agg(doc::json order by id), json_agg(id) filter (where false) from sales
select json_agg(nums order by id), jsonb_agg(tags order by id) from events
select buyer, json_build_object('ids', coalesce(json_agg(json_build_object('id', id) order by id) filter (where paid), '[]')) from sales group by 1
select jsonb_agg(distinct region order by region), json_object_agg(id, region order by id), jsonb_object_agg(qty, doc::json order by id) from sales
select json_agg(id) over (order by id) from sales
select row_to_json(b), to_jsonb(b) from buyers b
select json_agg(b order by buyer) from buyers b
select doc::jsonb ->> $1, doc::jsonb @> $2, $3::jsonb from sales -- parameters: ["os", "{\"os\":\"\\u0069os\"}", "{\"b\":1,\"a\":1e1}"]
select jsonb_path_query('{"a":1}', '$.a') -- refused
select case when doc like '{%' then doc::json ->> 'os' end, case when region = 'x' then region::json ->> 'a' end from sales
select json_each('{"a":1}')
select * from jsonb_array_elements('[1,2]') with ordinality
select json_agg(t order by id) from (select id, doc::jsonb d, at from sales) t
select 'null'::jsonb::int -- error
select ('{"a":1.25}'::jsonb ->> 'a')::numeric, ('{"a":1.25}'::jsonb -> 'a')::numeric -- digits
