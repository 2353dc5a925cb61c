-- Functions and operators on text.
select length(note), char_length(note), octet_length(note), bit_length(note), ascii(note), reverse(note) from events
select upper(note), lower(note), initcap(note), initcap('hELLO wORLD a1b c_d o''neil'), lower('ΟΔΟΣ') from events
select n, left('Größe', n), right('Größe', n), substr('Größe', n), substr('Größe', n, 3) from generate_series(-7, 7) n
select left(note, 3), right(note, -2), substr(note, 4, 0), left(null, 1), left(note, null) from events
select substring(mail from 2 for 3), substring(mail from 4), substring(mail for 2), substring(mail, buyer, buyer) from buyers
select substr('abc', 2147483647, 2147483647), substr('abc', 2, 2147483647), left('abc', -2147483647)
select substr(name, 1, -1) from buyers -- error
select trim(note), ltrim(note), rtrim(note), btrim(note, ' 2G'), trim(E'\ta \n'), btrim(note, ''), btrim(note, null) from events
select trim(both 'xy' from 'xyaxy'), trim(leading 'x' from 'xax'), trim(trailing 'x' from 'xax'), trim('x' from 'xax')
select trim(both from note), trim(leading from note) from events
select position('e' in note), strpos(note, ''), strpos(note, 'z'), strpos('a 42 ', note) from events
select n, split_part('a,b,,c', ',', n), split_part('abc', '', n), split_part('', ',', n) from generate_series(-5, 5) n where n <> 0
select split_part(mail, '@', 2), split_part(mail, 'ex', -1), split_part(mail, null, 1) from buyers
select split_part('aaa', 'aa', -1), split_part('a---b', '--', -2)
select split_part(mail, '@', 0) from buyers
select translate(note, 'öß1', 'os'), translate('aab', 'aa', 'xy'), translate(note, '', 'x') from events
select replace(note, '2', 'two'), replace(note, '', 'x'), replace(note, ' ', ''), replace(note, 'a', null) from events
select lpad(note, 10, 'äb'), rpad(note, 10, 'äb'), lpad(note, 3), rpad(note, 6), lpad(note, -1), lpad(note, 9, '') from events
select repeat(region, qty), repeat('a', -1), repeat('', 2000000000), lpad(id::text, 3, '0') from sales
select overlay(note placing 'XY' from 2), overlay(note placing 'X' from 3 for 4), overlay(note placing 'X' from 3 for -1) from events
select overlay('abc' placing 'x' from 0)
select region || '-' || id, id || region, 'x' || amount, 'x' || score, 'x' || paid, 'x' || at, region || null from sales
select 'a' || 'b', null || null, 'd' || day, clock || 'c', 'i' || interval '1 day' from events
select id || qty from sales
select concat(region, id, amount, score, paid, at, null), concat_ws('-', null, region, '', paid), concat_ws(region, 1, 2) from sales
select concat(tags, nums, day), concat(null) from events
select md5(note), md5(note::bytea), to_hex(big), to_hex(-1), chr(228), starts_with(note, 'Gr'), note ^@ ' ' from events
select chr(0)
select format('%s/%L/%s %%', region, region, paid), format('%2$s %1$s %s', id, amount), format('[%7s|%-7s]', region, qty) from sales
select format('%I.%I', 'a b', 'user'), format(null, 1), format('plain'), format('%L', true)
select format('%s %s', 1)
select format('%d', 1)
select format('%I', null)
select format('%*s', 4, 1) -- refused
select quote_ident(w) from unnest(array['a', 'A', 'select', 'name', 'a"b', '', '1a', '_a1', 'a$', 'ä', 'time', null]) w
select quote_literal(region), quote_nullable(region), quote_literal(paid), quote_nullable(amount), quote_literal('a''b\c') from sales
select encode(note::bytea, 'hex'), encode(note::bytea, 'base64'), encode(note::bytea, 'escape'), length(note::bytea) from events
select encode(repeat('a', n)::bytea, 'base64') from generate_series(54, 59) n
select decode('61 FF', 'hex'), convert_from(decode('w6Q=', 'base64'), 'UTF8'), convert_to('ä', 'utf-8') || '\x00'::bytea
select decode('6', 'hex')
select convert_from('\xff', 'UTF8')
select convert_from('\xff', 'LATIN1') -- refused
select upper(id) from sales
select upper(left(region, 1)) || substr(region, 2), count(*) from sales group by 1
select upper($1), left(name, $2), name || $3 from buyers -- parameters: ["a", "2", "x"]
select left(region, 1) = 'n', coalesce(substr(region, 2), 'x'), array[left(region, 1)], substr(region, 1, 1) in ('n'), to_json(substr(region, 2)), left(id::text, 1)::int from sales
select left(name, 1) from buyers union select substr(region, 1, 1) from sales
select name::varchar(2) || 'x', length(name::varchar), upper(name::name), to_json(name::varchar) from buyers
select array[substr(name, 2)], array[btrim(name)], array[ltrim(name)], array[rtrim(name)], array[reverse(name)], array[translate(name, 'a', 'b')] from buyers

-- Patterns.
select mail like '%\_%', mail like '%!_%' escape '!', mail ilike 'A#_N%' escape '#', mail not like '_y%' from buyers
select 'a\b' like 'a\b' escape '', 'a\b' like 'a\\b', 'ab' like 'a\b', 'a%' like 'a%%' escape '%', E'a\nb' like 'a_b'
select mail like '\a%', mail like 'c\y@example.org', mail like '%%\%%', mail like name || '%', mail ~~* 'B%' from buyers
select 'a' like 'a' escape 'ab'
select mail similar to '%(org|net)', mail not similar to '[a-b]+_%', name similar to 'a', name similar to 'a.n', name similar to 'an{2}' from buyers
select note similar to '%[[:digit:]]_', note similar to '% \d+', 'a%' similar to 'a#%' escape '#', 'ab' similar to 'a|b' from events
select name from buyers where name similar to 'a%' and buyer = 1
select substring('foobar' from '%#"o_b#"%' for '#'), substring('foobar' from '#"o_b#"%' for '#')
select note ~ '\d', note ~* '^GRÖ', note !~ 'e', note !~* 'E', note ~ '', note ~ null, 'a 42 b' ~ note from events
select E'a\nb' ~ 'a.b', E'a\n' ~ 'a$', E'a\nb' ~ '(?n)^b', 'a b' ~ '\bb', 'a b' ~ '\yb', 'a b' ~ 'a\M \mb\Z', 'A' ~ '(?i)a'
select '[' ~ '[[]', ']' ~ '[]a]', '&' ~ '[a&&b]', '-' ~ '[\w-]', 'ä' ~ '[[:alpha:]]', '{' ~ '{', '<' ~ '\<', 'A' ~ '\x41', 'b' ~ '[^-a]'
select 'aa' ~ '(a)\1', 'ab' ~ 'a(?=b)', 'ab' ~ '(?<!a)b', 'a b' ~ '^\S\s[^\s]$', 'ä' ~ '\u00e4', regexp_like('A', 'a', 'i')
select name || 'x' ~ 'x$', name ~ 'n' = true from buyers
select name ~ '(' from buyers
select 'a' ~ 'a++'
select 'a' ~ '\p{L}'
select substring(mail from '@(.*)\.'), substring(mail from '[a-z]+$'), substring(mail from 'z'), substring(mail, '(z)?@') from buyers
select regexp_replace(mail, '[aeiou]', '*'), regexp_replace(mail, '[AE]', '', 'gi'), regexp_replace(mail, '(.*)@(.*)', '\2$1\1x\&\\\9\q') from buyers
select regexp_replace('abc', 'b*', 'X', 'g'), regexp_replace(note, '', '-', 'g'), regexp_replace(note, '^\s+|\s+$', '', 'g') from events
select regexp_replace('Mrs X', 'Mr|Mrs', ''), regexp_replace('<a><b>', '<.*?>', '')
select regexp_match('ab', '(a?(?:ab)?)(b?)'), regexp_match('abcd', '(a|ab)(c|bcd)(d*)'), regexp_match('ab', '(?:(a)|(b))*'), regexp_match('ab', '(?=(a))a(b)')
select regexp_replace('aaa', '(a+)+', '\1'), regexp_replace('aaa', '(a+)*', '\1'), regexp_replace('aaaa', '^(a+?){0,2}?$', '\1'), regexp_match('b', '(a*)*'), regexp_match('b', '(^)??')
select substring('ab' from '(?=a)(a?(?:ab)?)b?') -- refused
select substring('1.5' from '\d+|\d+\.\d+') -- refused
select substring('ab12c' from '.*?(\d+)') -- refused
select substring('abc' from 'a?(?:abc)?') -- refused
select regexp_replace('a b', 'a b', '', 'x') -- refused
select regexp_match(mail, '(\w+)@(z)?'), regexp_match(mail, 'ORG', 'i'), (regexp_match(mail, '@(.*)'))[1] from buyers
select regexp_match('a', 'a', 'g')
select buyer, regexp_matches(mail, '(o)(.)', 'g') from buyers
select m[1] from buyers, regexp_matches(mail, 'org') m
select regexp_split_to_array(note, '\s+'), regexp_split_to_array(note, ''), regexp_split_to_array(note, '\s*') from events
select id, regexp_split_to_table(note, ' ') from events
select regexp_count(note, '\d'), regexp_count(note, '', 5), regexp_substr(note, '\d+'), regexp_substr(note, '\w', 3, 2) from events
select name like 'a\' from buyers
select E'a\nb' like 'a%b', note ilike 'GRÖ_E%', note like null, note like '%', note not like '%', note ilike '' from events
select t, t like '%\\', t like '\\%', t like '%\\%%', t like 'a\%%', t like '%\%', t ilike '%\\%' from unnest(array['a\', '\a', 'a%b', 'a%', '\%']) t
select mail like any(array['a%', 'b%']), mail ~ any(array['^c']) from buyers
select name ~ '^' || 'a' from buyers -- differs: || takes precedence over ~ => f;f;t
select name || 'x' like '%x', -buyer || 'a', 'a' || buyer + 1 from buyers
select t, p, regexp_match(t, p), regexp_replace(t, p, '<\&>', 'g') from unnest(array['https://www.a.org/x/y?q=1&r=2', 'a1 b22  c', '', 'Ab_ä-9.5']) t, unnest(array['^https?://(?:www\.)?([^/]+)/.*$', '[?&]q=([^&#]*)', '(\w+)\s*(\d*)', '[^[:alnum:] ]', '(^|\s)(.)', '\m.', '(\d+(\.\d+)?)', '(a|b)+', '[\d.]{2,}', '.{0}', '$', '(.*)(\d+)', '\W', '[a\-z]', '(|a)', '[[:punct:]]', ' #']) p

-- Functions of DataFusion that PostgreSQL lacks.
select arrow_typeof(1)
select array_repeat(1, 3)
select range(3)
select * from range(3)
select to_unixtime(at) from sales
select nvl(1, 2)
select parse_ident(' Public . "a.""B" .é$1 '), (parse_ident('a.b'))[2], parse_ident(null)
select parse_ident('a.')
select parse_ident('a b')
select parse_ident('""')
select parse_ident('1a')
