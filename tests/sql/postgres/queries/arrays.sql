-- Functions and operators on arrays.
select tags[1], tags[2], nums[0], nums[-1], nums[9], nums[id], nums[null] from events
select nums[2:3], nums[:2], nums[2:], nums[-1:1], nums[3:1], nums[7:9], tags[1:id], nums[null:1] from events
select array_length(nums, 1), array_length(nums, 2), array_lower(tags, 1), array_upper(tags, 1), cardinality(nums), array_ndims(nums), array_dims(nums) from events
select array_length('{}'::int[], 1), array_lower('{}'::int[], 1), cardinality('{}'::int[]), array_dims('{}'::int[])
select nums || 4, 0 || nums, nums || nums, nums || '{7}', tags || note, nums || null, nums || big from events
select array_append(tags, 'z'), array_prepend(null, nums), array_cat(tags, array['y']), array_append(null, 1) from events
select nums || note from events
select nums @> array[2], nums <@ array[1, 2, 3], nums && '{5,3}', tags @> '{}', tags @> tags, tags && array[null]::text[] from events
select array_position(nums, 2), array_position(tags, null), array_position(nums, 2, 2), array_positions(nums || 2, 2), array_positions(tags, 'z') from events
select array_remove(nums, 2), array_remove(tags, null), array_replace(nums, null, 0), array_replace(tags, 'a', note) from events
select array_to_string(tags, ','), array_to_string(nums, '', '?'), array_to_string(nums, null), array_to_string(tags, '-', null) from events
select array_to_string(array_agg(at order by id), ';'), array_to_string(array_agg(paid order by id), ''), (array_agg(amount order by id))[2] from sales
select array_remove(array_agg(amount order by id), 5.5), array_position(array_agg(score order by id), 2.5) from sales
select string_to_array(note, ' '), string_to_array(note, ''), string_to_array(note, null), string_to_array(note, ' ', '42') from events
select (string_to_array(mail, '@'))[2], unnest(string_to_array(mail, '.')) from buyers
select id, string_to_table(note, ' ') from events
select id, generate_subscripts(tags, 1) from events
select id, tags[i] from events, generate_subscripts(tags, 1) i
select id from events where tags && $1 and array_position(nums, $2) > 0 -- parameters: ["{a,b}", "2"]
select cardinality(array[[1, 2], [3, 4]]) -- refused
select array[doc::jsonb] || '1'::jsonb, (array[doc::json])[1] -> 'os', to_json(array[doc::json]) from sales
select array[interval '1 day'] @> array[interval '24 hours'], array_position(array['1.0'::jsonb], '1') -- refused
select array_append(array[at::timestamptz], at::timestamptz), (array[at::date])[1], array[paid] || true, array_remove(array[paid], false) from sales
