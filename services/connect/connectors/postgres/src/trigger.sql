DECLARE
  changed oid[];
  -- Two settings carry what a statement has rewritten to its end.
  is_recomputed boolean := coalesce(current_setting({flag}, true) = 'on', false);
  rewritten jsonb := coalesce(nullif(current_setting({list}, true), ''), '[]')::jsonb;
  item record;
BEGIN
  IF TG_EVENT = 'table_rewrite' THEN
    -- Reason 4 is a column's new type. A statement inside a function is not visible here, and may have USING.
    IF pg_event_trigger_table_rewrite_reason() & 4 <> 0
        AND (current_query() ~* '[[:<:]]using[[:>:]](?![[:space:]]+(index|btree)[[:>:]])'
          OR current_query() !~* 'alter[[:space:]]+table') THEN
      PERFORM set_config({flag}, 'on', true);
    END IF;
    PERFORM set_config({list}, (rewritten || {partition}::jsonb)::text, true)
      FROM pg_class l WHERE l.oid = pg_event_trigger_table_rewrite_oid() AND l.relispartition;
    RETURN;
  ELSIF TG_EVENT = 'ddl_command_end' THEN
    PERFORM set_config({flag}, '', true), set_config({list}, '', true);
    changed := ARRAY(SELECT objid FROM pg_event_trigger_ddl_commands()
      WHERE object_type IN ('table', 'table column') AND schema_name <> 'pg_temp');
  ELSIF TG_TAG = 'DROP INDEX' THEN
    -- The catalog no longer says whose index it was.
    IF EXISTS (SELECT FROM pg_event_trigger_dropped_objects() WHERE NOT is_temporary) THEN
      changed := ARRAY(SELECT c.oid FROM pg_class c WHERE c.relreplident = 'i' AND NOT {has_identity});
    END IF;
  ELSIF TG_TAG <> 'ALTER TABLE' THEN
    changed := ARRAY(SELECT objid FROM pg_event_trigger_dropped_objects()
      WHERE object_type = 'table column' AND NOT is_temporary);
  END IF;
  IF coalesce(cardinality(changed), 0) = 0 THEN
    RETURN;
  END IF;

  changed := ARRAY(
    WITH RECURSIVE family (member) AS (
      SELECT unnest(changed) UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = member)
    SELECT member FROM family UNION SELECT pg_partition_root(member)::oid FROM family);

  -- No error may reach the application. The connector's next survey of the catalog finds what is missed here.
  BEGIN
    FOR item IN
      SELECT p.pubname, c.oid::regclass AS name, CASE WHEN r.oid IS NULL THEN 'ADD' ELSE 'DROP' END AS action
      FROM pg_publication p CROSS JOIN pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid
      WHERE c.oid = ANY (changed) AND p.pubname IN ({main}, {inserts}) AND NOT p.puballtables
        AND CASE WHEN r.oid IS NULL AND NOT ({is_captured}) THEN false
          ELSE (r.oid IS NULL) = (p.pubname = {inserts} OR {has_identity}) END
    LOOP
      EXECUTE format('ALTER PUBLICATION %I %s TABLE ONLY %s', item.pubname, item.action, item.name);
    END LOOP;
  EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'highwater cannot update publication %: %', {main}, SQLERRM;
  END;

  BEGIN
    FOR item IN
      SELECT json_build_array({shape}, json_build_object(
        'has_rows', c.relkind = 'p' OR pg_relation_size(c.oid) > 0,
        'is_recomputed', is_recomputed,
        'rewritten', CASE c.relkind WHEN 'p' THEN rewritten ELSE '[]' END,
        'is_complete', TG_TAG <> 'ALTER TABLE' AND (p.puballtables OR c.relkind = 'p'),
        'writes', (SELECT txid_current() || ':'
            || sum(pg_stat_get_xact_tuples_updated(part) + pg_stat_get_xact_tuples_deleted(part))
          FROM (SELECT c.oid UNION SELECT relid FROM {tree}) parts (part)
          WHERE current_setting('track_counts')::boolean)))::text AS content
      FROM pg_publication p CROSS JOIN pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
      WHERE c.oid = ANY (changed) AND p.pubname = {inserts} AND {is_captured}
        AND EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {slot})
    LOOP
      PERFORM pg_logical_emit_message(true, {prefix}, convert_to({signature} || ' ' || item.content, 'UTF8'));
    END LOOP;
    -- A message is ordered by its end, so the last of a subtransaction ties with the next change and may follow it.
    IF FOUND THEN
      PERFORM pg_logical_emit_message(true, {prefix}, '');
    END IF;
  EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'highwater cannot log the migration for slot %: %', {slot}, SQLERRM;
  END;
END
