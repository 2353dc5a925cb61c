-- Relations and columns.
SELECT relname, relkind, relnatts FROM pg_class WHERE relname IN ('sales', 'buyers', 'pg_class', 'pg_tables')
SELECT c.relname FROM pg_catalog.pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE nspname = 'public' AND relname !~ '^ksql|_pkey$'
SELECT schemaname, tablename FROM pg_tables WHERE tablename LIKE 'sal%'
SELECT attname, attnum, atttypid, atttypmod, attlen, attndims, attnotnull FROM pg_attribute WHERE attrelid = 'sales'::regclass AND attnum > 0
SELECT attrelid::regclass, attname, format_type(atttypid, atttypmod), atttypid::regtype FROM pg_attribute WHERE attrelid IN ('events'::regclass, 'sales'::regclass) AND attnum > 0
SELECT table_catalog, table_name, table_type FROM information_schema.tables WHERE table_schema = 'public' AND table_name !~ '^ksql'
SELECT table_name, column_name, ordinal_position, data_type, udt_name, is_nullable, numeric_precision, numeric_scale, datetime_precision FROM information_schema.columns WHERE table_schema = 'public' AND table_name !~ '^ksql|^members'
SELECT table_name, column_name FROM information_schema.columns WHERE table_name = 'buyers' OR column_name = 'qty'
SELECT schema_name FROM information_schema.schemata WHERE schema_name <> 'pg_toast'
SELECT oid, typname, typlen, typbyval, typtype, typcategory, typelem, typarray FROM pg_type WHERE typname IN ('int4', '_int4', 'jsonb', 'void', 'numeric')
SELECT typname FROM pg_type WHERE typinput = 'pg_catalog.array_in'::regproc AND typelem = 25
SELECT name, setting FROM pg_settings WHERE name = 'TimeZone'
SELECT * FROM pg_catalog.sales
SELECT * FROM columns

-- A condition on pg_class narrows pg_attribute only where that keeps the rows.
SELECT attname FROM pg_class c, pg_attribute a WHERE c.oid = a.attrelid AND relname = 'buyers' AND attnum > 0
SELECT attname FROM pg_class c JOIN pg_attribute a ON c.oid = a.attrelid WHERE relname = 'none'
SELECT relname, attnum FROM pg_attribute a LEFT JOIN pg_class c ON c.oid = a.attrelid AND relname = 'buyers' WHERE attname = 'buyer'
SELECT attnum FROM pg_attribute WHERE attname = 'buyer' AND NOT EXISTS (SELECT 1 FROM pg_class WHERE oid = attrelid AND relname = 'buyers')

-- Tables without rows.
SELECT * FROM pg_enum
SELECT * FROM information_schema.table_constraints WHERE table_name = 'sales'
SELECT count(*), max(enumsortorder) FROM pg_enum
SELECT count(*) + (SELECT count(*) FROM sales) FROM pg_enum
SELECT n + 1 FROM (SELECT count(*) AS n FROM pg_enum) e
SELECT n + 1 FROM (SELECT 1 AS n FROM pg_enum HAVING true) e
SELECT (SELECT count(e.oid)) FROM pg_enum e -- refused
SELECT (SELECT count(enumlabel)) FROM pg_enum -- refused
SELECT enumtypid, count(*) FROM pg_enum GROUP BY 1
SELECT name, enumlabel FROM buyers LEFT JOIN pg_enum ON enumlabel = name
SELECT name, enumlabel FROM pg_enum RIGHT JOIN buyers ON enumlabel = name
SELECT name, enumlabel FROM pg_enum FULL JOIN buyers ON enumlabel = name
SELECT name, coalesce(n, 0) FROM buyers LEFT JOIN (SELECT enumlabel, count(*) AS n FROM pg_enum GROUP BY 1) e ON enumlabel = name
SELECT name, (SELECT enumsortorder FROM pg_enum WHERE enumlabel > name), (SELECT count(*) FROM pg_enum WHERE enumlabel > name) FROM buyers
SELECT name FROM buyers WHERE NOT EXISTS (SELECT 1 FROM pg_enum WHERE enumlabel = name)
SELECT enumlabel::text FROM pg_enum UNION SELECT name FROM buyers
WITH pg_enum AS (SELECT 1 AS n) SELECT n FROM pg_enum WHERE n = 1
SELECT enumlabel FROM pg_enum WHERE enumtypid = $1 AND enumsortorder > $2::int -- parameters: ["1", "2"]
SELECT missing FROM pg_enum
SELECT 1 FROM pg_enum WHERE missing -- differs: conditions on an empty system table are not checked =>
SELECT CASE WHEN t.typtype = 'd' THEN (SELECT max(id) FROM sales) WHEN t.typtype = 'b' THEN (SELECT min(id) FROM sales) END AS n FROM pg_type t WHERE t.oid = 23

-- Names of objects.
SELECT 'sales'::regclass, 'public.SALES'::regclass::text, '"sales"'::pg_catalog.regclass, 'pg_class'::regclass::oid, 1259::regclass, 7::regclass, 0::regclass
SELECT 'information_schema.tables'::regclass, to_regclass('tables'), to_regclass('sales'), NULL::regclass
SELECT 'missing'::regclass
SELECT 'int'::regtype, 'varchar(3)'::regtype, 'int8[]'::regtype::oid, 1184::regtype, 'timestamp(3) with time zone'::regtype, to_regtype('hstore')
SELECT 'missing'::regtype
SELECT 'public'::regnamespace::oid, 11::regnamespace, 'int4'::regtype = 'integer'::regtype, 'int2'::regtype < 'int4'::regtype
SELECT 'missing'::regnamespace
SELECT ARRAY[23]::regtype[] -- refused
SELECT relname FROM pg_class, (SELECT 'sales'::regclass AS wanted) w WHERE oid = wanted -- refused

-- Functions.
SELECT current_database(), current_catalog, current_schema, current_schema(), current_schemas(true), current_schemas(false)
SELECT current_user = session_user, user = current_role, version() LIKE 'PostgreSQL 15%'
SELECT current_setting('TimeZone'), current_setting('missing', true)
SELECT current_setting('missing')
SELECT format_type(1043, 14), format_type(1231, 393222), format_type(1184, 3), format_type(23, NULL), format_type(NULL, 1), format_type(7, -1), format_type(0, -1)
SELECT pg_typeof(id), pg_typeof(amount), pg_typeof(at), pg_typeof(doc::jsonb), pg_typeof(ARRAY[score]), pg_typeof(id) = 'int'::regtype FROM sales
SELECT pg_table_is_visible('sales'::regclass), pg_table_is_visible('information_schema.tables'::regclass), pg_table_is_visible(7), pg_type_is_visible(23)
SELECT obj_description('sales'::regclass, 'pg_class'), col_description('sales'::regclass, 1), pg_get_indexdef(7), pg_get_userbyid(7), pg_encoding_to_char(6)
SELECT has_table_privilege('sales', 'SELECT'), has_table_privilege(current_user, 'sales', 'insert, select'), has_schema_privilege('public', 'usage'), has_column_privilege('sales', 'id', 'select')
SELECT has_table_privilege('sales', 'insert') -- rows: f
SELECT has_table_privilege('sales', 'fly')
SELECT has_table_privilege('missing', 'select')
SELECT pg_size_pretty(big), pg_size_pretty(id * 5120), pg_size_pretty(id * -7000000) FROM events
SELECT pg_advisory_unlock_all(), pg_is_in_recovery()
SELECT word FROM pg_get_keywords() WHERE catcode = 'R' AND word LIKE 'sel%'
SELECT format_type(23)
SELECT typname, typreceive, typsend, typsend::oid FROM pg_type WHERE typreceive != 0 AND oid IN (16, 25, 1009, 1184, 3802)
SELECT p.oid, proname, pronamespace FROM pg_type t JOIN pg_proc p ON p.oid = t.typreceive WHERE typname IN ('int4', '_int4')
SELECT typname FROM pg_type WHERE typreceive::text = 'date_recv' OR typsend = 'boolsend'::regproc
SELECT slot_name, active FROM pg_replication_slots
SELECT * FROM pg_policies WHERE tablename = 'sales'
SELECT defaclrole FROM pg_default_acl
SELECT * FROM pg_available_extensions WHERE name = 'absent'
SELECT pg_stat_get_numscans(1)
SELECT reset_val FROM pg_settings WHERE name = 'search_path'
WITH k AS (SELECT unnest(c.conkey) AS n FROM pg_constraint c WHERE contype = 'f') SELECT n FROM k JOIN pg_attribute ON attnum = n
