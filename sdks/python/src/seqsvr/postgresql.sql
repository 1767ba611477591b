-- The message log as PostgreSQL functions, for applications in any language. They share the table
-- with the Go package msglog. docs/use/message-log-sql.md describes the calls, and
-- client/msglog/TABLE.md the rules that they follow.
--
--   psql --single-transaction --set ON_ERROR_STOP=1 --file postgresql.sql
--
-- Running this file again keeps the messages. It is one statement, so it installs all or nothing.
-- The functions use the table in the schema in which they were created.
--
-- No function sleeps, or waits more than 10 ms for a lock. It tells its caller to repeat the call
-- instead, so that a hung writer cannot fill a connection pool with the calls of its conversation.

DO $install$
DECLARE
  lacking text;
  callable regprocedure;
  callers text;
BEGIN

-- Two servers may deploy at the same moment, and would otherwise fail on each other's changes of the catalog.
PERFORM pg_advisory_xact_lock(hashtextextended('msglog installation', 0));

CREATE TABLE IF NOT EXISTS messages (
  conversation TEXT COLLATE "C" NOT NULL,
  seq BIGINT NOT NULL,
  last_seq BIGINT NOT NULL,
  created_ms BIGINT NOT NULL,
  message_id TEXT COLLATE "C",
  body BYTEA,
  PRIMARY KEY (conversation, seq),
  UNIQUE (conversation, message_id)
);

-- The table may have existed. Without its unique keys, calls would succeed and readers lose messages. If it
-- took different names for equal, one conversation would get another's messages.
WITH columns AS (
  SELECT attname, attnotnull, attcollation, replace(atttypid::regtype::text, 'character varying', 'text') AS type
  FROM pg_attribute WHERE attrelid = (quote_ident(current_schema()) || '.messages')::regclass
), keys AS (
  SELECT pg_get_indexdef(indexrelid, 1, true) || ', ' || pg_get_indexdef(indexrelid, 2, true) AS names
  FROM pg_index WHERE indrelid = (quote_ident(current_schema()) || '.messages')::regclass
    AND indisunique AND indimmediate AND indisvalid AND indnkeyatts = 2 AND indpred IS NULL
    AND pg_get_indexdef(indexrelid) !~ 'NULLS NOT DISTINCT'
)
SELECT string_agg(part, ', ') INTO lacking FROM (
  SELECT 'the column ' || name || ' ' || type || CASE WHEN nullable THEN ' NULL' ELSE '' END
  FROM (VALUES ('conversation', 'text', false), ('seq', 'bigint', false), ('last_seq', 'bigint', false),
    ('created_ms', 'bigint', false), ('message_id', 'text', true), ('body', 'bytea', true)) wanted(name, type, nullable)
  WHERE NOT EXISTS (SELECT FROM columns WHERE attname = name AND columns.type = wanted.type AND NOT (nullable AND attnotnull))
  UNION ALL
  SELECT 'PRIMARY KEY (conversation, seq)' WHERE NOT EXISTS (SELECT FROM keys WHERE names = 'conversation, seq')
  UNION ALL
  SELECT 'UNIQUE (conversation, message_id)'
  WHERE NOT EXISTS (SELECT FROM keys WHERE names IN ('conversation, message_id', 'message_id, conversation'))
  UNION ALL
  SELECT 'an exact collation, such as "C", for ' || attname FROM columns JOIN pg_collation ON oid = attcollation
  WHERE attname IN ('conversation', 'message_id') AND NOT collisdeterministic
  UNION ALL
  SELECT 'crash safety, which SET LOGGED gives it' FROM pg_class
  WHERE oid = (quote_ident(current_schema()) || '.messages')::regclass AND relpersistence = 'u'
) parts(part);
IF lacking IS NOT NULL THEN
  RAISE invalid_table_definition USING MESSAGE = 'msglog: the table ' || current_schema() || '.messages lacks ' || lacking,
    HINT = 'If the table has another use, put another schema first in search_path. Partition only by conversation.';
END IF;

-- The owner can replace this function, and later installations keep it. Only a superuser could store
-- the setting msglog.grace_ms, which overrides it.
BEGIN
  CREATE FUNCTION msglog_grace_ms() RETURNS integer LANGUAGE sql AS 'SELECT 1000';
EXCEPTION WHEN duplicate_function THEN
  NULL;
END;

-- Returns the messages that count as unread, can be the latest one, and fill the pages of msglog_tail and msglog_before.
-- The owner can add a condition to this function, and later installations keep it. It must stay a single
-- query without settings, so that the planner can inline it.
BEGIN
  CREATE FUNCTION msglog_visible(room text) RETURNS TABLE (seq bigint, message_id text, body bytea, created_ms bigint)
  LANGUAGE sql STABLE AS $$
    SELECT seq, message_id::text, body, created_ms FROM messages WHERE conversation = $1 AND last_seq <> 0
  $$;
EXCEPTION WHEN duplicate_function THEN
  NULL;
END;

-- A database may grant no function to PUBLIC by default. The roles that could append before an upgrade
-- then need the functions that it adds.
SELECT string_agg(CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, ', ') INTO callers
FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner)))
WHERE pronamespace = quote_ident(current_schema())::regnamespace AND proname IN ('_msglog_store', '_msglog_write');

-- Helpers. Applications do not call the functions whose names begin with an underscore. They run
-- with the settings that the end of this file gives to the calls.
--
-- The application may add columns of any name to the table. Such a column could take the place of a
-- variable or of an outer query's column. Every query therefore qualifies those names, or first selects
-- the columns that it needs. The planner removes such a subquery.

-- Earlier releases had these helpers. msglog_row has an outdated type if another table has taken the place of its own.
FOR callable IN
  SELECT oid FROM pg_proc WHERE pronamespace = quote_ident(current_schema())::regnamespace
    AND (proname || '(' || oidvectortypes(proargtypes) || ')' IN (
        '_msglog_check(text)', '_msglog_floor(text)', '_msglog_insert(text, bigint, text, bytea)', '_msglog_void(text, bigint, integer)',
        '_msglog_store(text[], bigint[], text, bytea)', '_msglog_refused(text[], bigint[], text, bytea)',
        '_msglog_write(text[], bigint[], text[], bytea[])', '_msglog_outcomes(text[], bigint[], text[], bytea[])')
      OR proname = 'msglog_row' AND prorettype <> (quote_ident(current_schema()) || '.messages')::regtype)
LOOP
  EXECUTE 'DROP FUNCTION ' || callable;
END LOOP;

CREATE OR REPLACE FUNCTION _msglog_now() RETURNS bigint LANGUAGE sql AS $$
  SELECT (extract(epoch FROM clock_timestamp()) * 1000)::bigint
$$;

CREATE OR REPLACE FUNCTION _msglog_grace() RETURNS bigint LANGUAGE sql AS $$
  SELECT coalesce(nullif(current_setting('msglog.grace_ms', true), '')::bigint, msglog_grace_ms())
$$;

-- Tells whether a row is older than the grace period. So is one from the distant future, because a
-- writer's wrong clock must not stop the readers.
CREATE OR REPLACE FUNCTION _msglog_overdue(created_ms bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  RETURN abs(_msglog_now() - created_ms) >= _msglog_grace();
END $$;

CREATE OR REPLACE FUNCTION _msglog_require(holds boolean, problem text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF holds IS NOT TRUE THEN
    RAISE invalid_parameter_value USING MESSAGE = 'msglog: ' || problem;
  END IF;
END $$;

-- A call takes up to 5,000 conversations, which bounds its time, memory and locks. A longer list draws a
-- warning, but is served in full, because these callers could not tell that a part was left out.
CREATE OR REPLACE FUNCTION _msglog_limit_rooms(rooms text[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF cardinality(rooms) > 5000 THEN
    RAISE WARNING 'msglog: the limit of a call is 5000 conversations, and this one has %: pass fewer', cardinality(rooms);
  END IF;
END $$;

CREATE OR REPLACE FUNCTION _msglog_check(rooms text[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM _msglog_require(count(*) = 0, 'a conversation has 1 to 255 bytes')
  FROM unnest(rooms) room WHERE coalesce(octet_length(room), 0) NOT BETWEEN 1 AND 255;
  -- An older snapshot would hide the voids that a writer must see.
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE invalid_transaction_state USING MESSAGE = 'msglog: the isolation level must be READ COMMITTED';
  END IF;
  -- A reader that cannot insert would otherwise work until a writer dies.
  IF current_setting('transaction_read_only')::boolean THEN
    RAISE read_only_sql_transaction USING MESSAGE = 'msglog: the transaction is read-only, but even readers insert rows',
      HINT = 'Call the primary server, in a read-write transaction.';
  END IF;
  IF NOT has_any_column_privilege('messages', 'INSERT') THEN
    RAISE insufficient_privilege USING MESSAGE = 'msglog: the role lacks INSERT on the table messages, but even readers insert rows';
  END IF;
END $$;

-- Returns the conversations in which the current transaction has inserted rows.
CREATE OR REPLACE FUNCTION _msglog_written() RETURNS text[] LANGUAGE sql AS $$
  SELECT coalesce(nullif(current_setting('msglog.written', true), ''), '{}')::text[]
$$;

-- Adds conversations to that list. It joins the texts, because parsing a long list is slow.
CREATE OR REPLACE FUNCTION _msglog_note_written(rooms text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  opening text := coalesce(left(nullif(current_setting('msglog.written', true), ''), -1) || ',', '{');
BEGIN
  PERFORM set_config('msglog.written', opening || substr(rooms[:]::text, 2), true);
END $$;

-- Returns one row: the highest number that the rows up to a number cover, the highest purged number,
-- and the time of the last of those rows. The planner inlines this function into its caller's query.
CREATE OR REPLACE FUNCTION _msglog_cover(room text, number bigint) RETURNS TABLE (covered bigint, floor bigint, created_ms bigint)
LANGUAGE sql STABLE AS $$
  SELECT greatest(previous.last_seq, marker.last_seq, 0), coalesce(marker.last_seq, 0), previous.created_ms
  FROM (SELECT) one
  LEFT JOIN (
    SELECT last_seq, created_ms FROM (SELECT conversation, seq, last_seq, created_ms FROM messages) m
    WHERE conversation = room AND seq <= number ORDER BY seq DESC LIMIT 1
  ) previous ON true
  LEFT JOIN (
    SELECT last_seq FROM (SELECT conversation, seq, last_seq FROM messages) m
    WHERE conversation = room AND seq <= 0 ORDER BY seq LIMIT 1
  ) marker ON true
$$;

CREATE OR REPLACE FUNCTION _msglog_covered(room text, number bigint) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT covered FROM _msglog_cover(room, number));
END $$;

-- Returns one row, which tells whether the next row after a number is over a minute old. Such a number is a hole in
-- history that was copied from elsewhere, and devices have passed it without voiding it. It counts as taken.
CREATE OR REPLACE FUNCTION _msglog_history(room text, number bigint, now_ms bigint) RETURNS TABLE (in_history boolean)
LANGUAGE sql STABLE AS $$
  SELECT coalesce((
    SELECT created_ms FROM (SELECT conversation, seq, created_ms FROM messages) m
    WHERE conversation = room AND seq > number ORDER BY seq LIMIT 1) < now_ms - 60000, false)
$$;

-- Raises ML000 if another writer is doing the same work, so that at most one of them waits for a
-- row lock. Only a transaction's first write takes part, because the server's lock table is small.
CREATE OR REPLACE FUNCTION _msglog_claim(VARIADIC work text[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('msglog.written', true) <> '' THEN
    RETURN;
  END IF;
  IF NOT pg_try_advisory_xact_lock(hashtextextended(current_schema() || work::text, 0)) THEN
    RAISE SQLSTATE 'ML000';
  END IF;
END $$;

-- Inserts a message, or a void if its ID is null, under each number. A single ID, content and object of own
-- columns apply to all numbers. Returns false, and changes nothing, if any number or ID is taken, another transaction is
-- using them, or too many lower numbers are still absent. Fails if the table refuses or skips a row for another reason.
CREATE OR REPLACE FUNCTION _msglog_store(rooms text[], numbers bigint[], ids text[], contents bytea[], owns jsonb[] DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET lock_timeout = '10ms' AS $$
DECLARE
  now_ms bigint := _msglog_now();
  counted bigint;
  inserted boolean := false;
  refused boolean;
  gap_rooms text[];
  gap_belows bigint[];
  gap_ends bigint[];
  own_names text;
  own_values text;
BEGIN
  PERFORM _msglog_claim(rooms[1], ids[1]);
  IF owns IS NOT NULL THEN
    -- In a batch, a row gets the default of a column that only other rows name. A duplicate's void names none.
    SELECT string_agg(format(', %I', name), ''), string_agg(', ' || coalesce((
        SELECT format('CASE WHEN given.own -> %L IS NULL THEN (%s)::%s ELSE filled.%1$I END', name, pg_get_expr(adbin, adrelid), format_type(atttypid, -1))
        FROM pg_attribute JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
        WHERE cardinality(ids) > 1 AND attrelid = 'messages'::regclass AND attname = name
      ), format('filled.%I', name)), '') INTO own_names, own_values
    FROM (SELECT DISTINCT jsonb_object_keys(own) FROM unnest(owns) own) keys(name);
  END IF;
  IF own_names IS NOT NULL THEN
    -- The statement lists only the given columns, so that the others get their defaults.
    EXECUTE format('INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id, body%s)
      SELECT given.room, given.number, given.number, $6, CASE cardinality($3) WHEN 1 THEN $3[1] ELSE given.id END,
        CASE cardinality($3) WHEN 1 THEN $4[1] ELSE given.content END%s
      FROM unnest($1, $2, $3, $4, $5) given(room, number, id, content, own),
        jsonb_populate_record(NULL::messages, CASE cardinality($3) WHEN 1 THEN $5[1] ELSE given.own END) filled
      ORDER BY given.room COLLATE "C", given.number', own_names, own_values)
    USING rooms, numbers, ids, contents, owns, now_ms;
    GET DIAGNOSTICS counted = ROW_COUNT;
  ELSIF cardinality(rooms) = 1 AND rooms[1] IS NOT NULL AND numbers[1] IS NOT NULL THEN
    -- This is the usual call, and its statements cost half as much without arrays.
    INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id, body)
    VALUES (rooms[1], numbers[1], numbers[1], now_ms, ids[1], contents[1]);
    GET DIAGNOSTICS counted = ROW_COUNT;
    IF counted = 1 AND numbers[1] - covered BETWEEN 1 AND 32 AND NOT in_history
      FROM _msglog_cover(rooms[1], numbers[1] - 1), _msglog_history(rooms[1], numbers[1], now_ms)
    THEN
      PERFORM _msglog_note_written(rooms);
      RETURN true;
    END IF;
  ELSE
    -- All transactions lock their rows in the same order.
    INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id, body)
    SELECT room, number, number, now_ms, CASE cardinality(ids) WHEN 1 THEN ids[1] ELSE id END,
      CASE cardinality(ids) WHEN 1 THEN contents[1] ELSE content END
    FROM (SELECT * FROM unnest(rooms, numbers, ids, contents) given(room, number, id, content) ORDER BY room COLLATE "C", number) sorted;
    GET DIAGNOSTICS counted = ROW_COUNT;
  END IF;
  -- A trigger may have routed the uncounted rows to a partition, or skipped them. A retry has the number and the ID
  -- of its earlier attempt, so only the time tells their rows apart.
  IF counted < cardinality(rooms) THEN
    IF EXISTS (
      SELECT FROM unnest(rooms, numbers, ids) given(room, number, id) WHERE NOT EXISTS (
        SELECT FROM (SELECT conversation, seq, created_ms, message_id FROM messages) m
        WHERE conversation = room AND seq = number AND created_ms = now_ms
          AND message_id IS NOT DISTINCT FROM CASE cardinality(ids) WHEN 1 THEN ids[1] ELSE id END))
    THEN
      RAISE integrity_constraint_violation USING MESSAGE = 'msglog: a trigger has skipped the row';
    END IF;
  END IF;
  inserted := true;

  -- Purged numbers, and most of a long gap, have no rows that the primary key could protect. This
  -- check must follow the insert, so that it sees a purge that has just deleted the number's row.
  -- While lower numbers keep getting their rows, the absent ones are a backlog and not a gap.
  SELECT bool_or(covered >= number OR in_history OR NOT _msglog_overdue(created_ms)), array_agg(room), array_agg(covered), array_agg(number - 1)
  INTO refused, gap_rooms, gap_belows, gap_ends
  FROM unnest(rooms, numbers) given(room, number), _msglog_cover(room, number - 1), _msglog_history(room, number, now_ms)
  WHERE number - covered NOT BETWEEN 1 AND 32 OR in_history;
  IF refused THEN
    RAISE SQLSTATE 'ML000';
  END IF;

  IF gap_rooms IS NOT NULL THEN
    PERFORM _msglog_claim(gap_rooms[1]);
    -- A slow writer inside the gap has to insert one of these rows too, so one of the two fails.
    INSERT INTO messages (conversation, seq, last_seq, created_ms)
    SELECT room, below + i, CASE WHEN i = 32 THEN gap_end ELSE below + i END, now_ms
    FROM unnest(gap_rooms, gap_belows, gap_ends) gaps(room, below, gap_end), generate_series(1, 32) i
    ORDER BY room COLLATE "C", i;
    -- A concurrent purge may have deleted the rows with which they should conflict.
    IF EXISTS (SELECT FROM unnest(gap_rooms, gap_belows) gaps(room, below), _msglog_cover(room, 0) WHERE floor > below) THEN
      RAISE SQLSTATE 'ML000';
    END IF;
  END IF;
  PERFORM _msglog_note_written(rooms);
  RETURN true;
EXCEPTION WHEN SQLSTATE 'ML000' OR lock_not_available OR deadlock_detected THEN
  RETURN false;
WHEN OTHERS OR assert_failure THEN
  -- The error does not tell whose key or rule has failed, so ask the table whether a number or an ID is taken.
  IF inserted AND SQLSTATE = '23505' OR NOT inserted AND EXISTS (
    SELECT FROM (
      SELECT room, number, id, count(id) OVER (PARTITION BY room COLLATE "C", id COLLATE "C") AS copies
      FROM (SELECT room, number, CASE cardinality(ids) WHEN 1 THEN ids[1] ELSE id END AS id FROM unnest(rooms, numbers, ids) listed(room, number, id)) entries
    ) given, _msglog_cover(room, number)
    WHERE covered >= number OR copies > 1 OR (
      SELECT true FROM (SELECT conversation, message_id FROM messages) m
      WHERE conversation = room AND message_id BETWEEN id AND id ORDER BY message_id LIMIT 1))
  THEN
    RETURN false;
  ELSIF cardinality(array_remove(ids, NULL)) = 0 THEN
    RAISE USING ERRCODE = SQLSTATE, MESSAGE = 'msglog: the table refuses a void row: ' || SQLERRM, HINT = 'Constraints and triggers must accept voids.';
  END IF;
  RAISE;
END $$;

-- Raises an error if a reader must not keep the voids that it has just tried to insert under some numbers.
CREATE OR REPLACE FUNCTION _msglog_check_voids(rooms text[], firsts bigint[], lasts bigint[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  hidden record;
BEGIN
  -- Otherwise the reader would wait for ever, or void another tenant's numbers.
  SELECT room, low + i AS number INTO hidden
  FROM unnest(rooms, firsts, lasts) vacancies(room, low, high), generate_series(0, CASE WHEN high - low < 32 THEN high - low END) i,
    _msglog_cover(room, low + i)
  WHERE covered < low + i LIMIT 1;
  IF FOUND THEN
    RAISE insufficient_privilege USING MESSAGE = format('msglog: number %s of %L has a row that this connection cannot see, or its void was skipped', hidden.number, hidden.room),
      HINT = 'Let row-level security show all rows of a conversation or none, and let no trigger skip a void.';
  END IF;
  -- A logical replica accepts writes, but its voids stop no writer. A table that is published too may be one of two primaries.
  BEGIN
    IF EXISTS (
      SELECT FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid WHERE subenabled AND srrelid = 'messages'::regclass
        AND NOT EXISTS (SELECT FROM pg_publication_tables WHERE format('%I.%I', schemaname, tablename)::regclass = srrelid))
    THEN
      RAISE read_only_sql_transaction USING MESSAGE = 'msglog: the server is a replica, on which readers could miss messages',
        HINT = 'Call the primary server, or disable the table''s subscription.';
    END IF;
  EXCEPTION WHEN insufficient_privilege THEN
    NULL; -- A server may hide these catalogs from ordinary roles, which is no sign of a replica.
  END;
END $$;

-- Voids those of the numbers that have no row. Returns false if another transaction is using one.
CREATE OR REPLACE FUNCTION _msglog_fill(room text, numbers bigint[]) RETURNS boolean
LANGUAGE plpgsql SET lock_timeout = '1ms' AS $$
DECLARE
  inserted boolean := false;
BEGIN
  INSERT INTO messages (conversation, seq, last_seq, created_ms)
  SELECT room, number, number, _msglog_now() FROM unnest(numbers) number
  ON CONFLICT DO NOTHING;
  inserted := true;
  IF FOUND THEN
    PERFORM _msglog_note_written(ARRAY[room]);
  END IF;
  PERFORM _msglog_check_voids(array_fill(room, ARRAY[cardinality(numbers)]), numbers, numbers);
  RETURN true;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  RETURN false;
WHEN OTHERS OR assert_failure THEN
  IF inserted THEN
    RAISE;
  END IF;
  RAISE USING ERRCODE = SQLSTATE, MESSAGE = 'msglog: the table refuses a void row: ' || SQLERRM, HINT = 'Constraints and triggers must accept voids.';
END $$;

-- Replaces the rows up to a number with the purge marker.
CREATE OR REPLACE FUNCTION _msglog_delete(room text, new_floor bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO messages (conversation, seq, last_seq, created_ms) VALUES (room, 0, new_floor, _msglog_now())
  ON CONFLICT (conversation, seq) DO UPDATE SET last_seq = excluded.last_seq WHERE messages.last_seq < excluded.last_seq;
  DELETE FROM messages WHERE conversation = _msglog_delete.room AND seq > 0 AND seq <= _msglog_delete.new_floor;
  PERFORM _msglog_note_written(ARRAY[room]);
END $$;

-- Tells whether a reader can void numbers without waiting. Only an insert can find that out, and it
-- waits itself, so all readers of a database share two slots for it. The trial is always rolled back,
-- which frees the slot even if the caller never commits.
CREATE OR REPLACE FUNCTION _msglog_may_void(room text, numbers bigint[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  unlocked boolean := false;
BEGIN
  IF pg_try_advisory_xact_lock(hashtext('msglog'), hashtext(room) & 1) THEN
    unlocked := _msglog_fill(room, numbers);
  END IF;
  RAISE SQLSTATE 'ML000';
EXCEPTION WHEN SQLSTATE 'ML000' THEN
  RETURN unlocked;
END $$;

-- Tries to void the absent numbers after a cursor, if the rows that follow them are overdue.
CREATE OR REPLACE FUNCTION _msglog_void(room text, after bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  numbers bigint[];
BEGIN
  SELECT array_agg(absent ORDER BY absent) INTO numbers
  FROM (
    SELECT seq, created_ms, lag(last_seq, 1, after) OVER (ORDER BY seq) AS previous
    FROM (
      SELECT seq, last_seq, created_ms FROM (SELECT conversation, seq, last_seq, created_ms FROM messages) m
      WHERE conversation = room AND seq > after ORDER BY seq LIMIT 100
    ) later
  ) vacancies, generate_series(previous + 1, previous + least(seq - 1 - previous, 32)) absent
  WHERE seq - 1 > previous AND _msglog_overdue(created_ms);
  IF numbers IS NULL OR NOT _msglog_may_void(room, ARRAY[numbers[1]]) THEN
    RETURN;
  END IF;
  IF NOT _msglog_fill(room, numbers) THEN
    -- A lock on a later number must not keep the reader from the messages before it.
    PERFORM _msglog_fill(room, ARRAY[numbers[1]]);
  END IF;
END $$;

-- Voids vacancies, which are runs of absent numbers, in one step: all of them or none. A vacancy of more than 32
-- numbers ends with one that seqsvr reported, which is voided as its writer would. One conversation's error must not
-- fail the call for the others, so it becomes a warning.
CREATE OR REPLACE FUNCTION _msglog_fill_holes(rooms text[], firsts bigint[], lasts bigint[]) RETURNS boolean
LANGUAGE plpgsql SET lock_timeout = '1ms' AS $$
DECLARE
  gap_rooms text[];
  gap_ends bigint[];
BEGIN
  INSERT INTO messages (conversation, seq, last_seq, created_ms)
  SELECT room, low + i, low + i, _msglog_now()
  FROM unnest(rooms, firsts, lasts) vacancies(room, low, high), generate_series(0, CASE WHEN high - low < 32 THEN high - low END) i
  ORDER BY room COLLATE "C", low, i
  ON CONFLICT DO NOTHING;
  PERFORM _msglog_check_voids(rooms, firsts, lasts);
  PERFORM _msglog_note_written(rooms);
  SELECT array_agg(room), array_agg(high) INTO gap_rooms, gap_ends FROM unnest(rooms, firsts, lasts) vacancies(room, low, high) WHERE high - low >= 32;
  IF gap_rooms IS NOT NULL AND NOT _msglog_store(gap_rooms, gap_ends, '{NULL}', '{NULL}') THEN
    RAISE SQLSTATE 'ML000';
  END IF;
  -- A deferred constraint would otherwise fail the commit. The trial is undone, because the setting would outlast this call.
  BEGIN
    SET CONSTRAINTS ALL IMMEDIATE;
    RAISE SQLSTATE 'ML000';
  EXCEPTION WHEN SQLSTATE 'ML000' THEN
    RETURN true;
  END;
EXCEPTION WHEN SQLSTATE 'ML000' OR lock_not_available OR deadlock_detected THEN
  RETURN false;
WHEN read_only_sql_transaction THEN
  RAISE;
WHEN OTHERS OR assert_failure THEN
  IF cardinality(rooms) = 1 THEN
    RAISE WARNING 'msglog: the table refuses a void row as number % of %: %', firsts[1], quote_literal(rooms[1]), SQLERRM
      USING ERRCODE = SQLSTATE, HINT = 'Constraints and triggers must accept voids.';
  END IF;
  RETURN false;
END $$;

-- Tries to void the overdue vacancies after the cursors of many waiting readers, with about 10,000 rows at most.
--
-- One step voids them all, unless a hung writer has inserted one of the numbers. No query can tell which,
-- and each attempt costs a lock timeout, so the search is bounded. It uses that the vacancies of one writer
-- become overdue together: it tries each such cohort in growing pieces, and leaves it after two vacancies in a
-- row were locked. The newest cohorts alternate with random ones. A vacancy thus need not queue behind the many
-- that a hung fan-out has locked for longer, and every vacancy gets its turn in some call.
CREATE OR REPLACE FUNCTION _msglog_void_many(names text[], afters bigint[], issued bigint[], waited_ms double precision[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  grace bigint := _msglog_grace();
  salt bigint := random() * 1e15;
  rooms text[];
  firsts bigint[];
  lasts bigint[];
  cohorts bigint[];
  at integer := 1;
  size integer;
  budget integer := 10000;
  failures integer := 0;
  misses integer := 0;
  piece_end integer;
  piece_rows integer;
BEGIN
  SELECT array_agg(name), array_agg(low), array_agg(high), array_agg(cohort), count(*) INTO rooms, firsts, lasts, cohorts, size
  FROM (
    SELECT * FROM (
      SELECT DISTINCT ON (name COLLATE "C", low) name, vacancies.*, hashint8extended(since, salt + at_end::integer) AS cohort
      FROM unnest(names, afters, issued, waited_ms) given(name, after, reported, waited), LATERAL (
        SELECT previous + 1, previous + least(seq - 1 - previous, 32), false, created_ms
        FROM (
          SELECT seq, created_ms, lag(last_seq, 1, after) OVER (ORDER BY seq) AS previous
          FROM (
            SELECT seq, last_seq, created_ms FROM (SELECT conversation, seq, last_seq, created_ms FROM messages) m
            WHERE conversation = name AND seq > after ORDER BY seq LIMIT 100
          ) later
        ) following
        WHERE seq - 1 > previous AND _msglog_overdue(created_ms)
        UNION ALL
        SELECT after + 1, reported, true, -least(waited / 100, 1e15)::bigint
        FROM _msglog_cover(name, 9223372036854775807)
        WHERE waited >= grace AND covered = after AND (reported - after <= 32 OR _msglog_overdue(created_ms) IS NOT FALSE)
      ) vacancies(low, high, at_end, since)
    ) distinct_holes
    ORDER BY at_end, -- Vacancies that hold messages back come first.
      least(2 * dense_rank() OVER (PARTITION BY at_end ORDER BY since DESC), 2 * dense_rank() OVER (PARTITION BY at_end ORDER BY cohort) + 1),
      random()
  ) ordered;

  WHILE at <= cardinality(rooms) AND budget > 0 AND failures < 10 LOOP
    piece_end := at - 1;
    piece_rows := 0;
    WHILE piece_end < least(at + size - 1, cardinality(rooms)) AND piece_rows < budget LOOP
      piece_end := piece_end + 1;
      piece_rows := piece_rows + least(lasts[piece_end] - firsts[piece_end], 32) + 1;
    END LOOP;
    IF _msglog_fill_holes(rooms[at:piece_end], firsts[at:piece_end], lasts[at:piece_end]) THEN
      size := 2 * (piece_end - at + 1);
      at := piece_end + 1;
      budget := budget - piece_rows;
      misses := 0;
      CONTINUE;
    END IF;
    failures := failures + 1;
    size := 1;
    CONTINUE WHEN piece_end > at;
    at := at + 1;
    misses := misses + 1;
    WHILE misses = 2 AND cohorts[at] = cohorts[piece_end] LOOP
      at := at + 1;
    END LOOP;
    IF cohorts[at] <> cohorts[piece_end] THEN
      misses := 0;
    END IF;
  END LOOP;
END $$;

-- Follows consecutive rows from a cursor, until it has passed so many messages or reaches the
-- number "through". It is blocked if an absent number stops it while a later row exists.
CREATE OR REPLACE FUNCTION _msglog_scan(room text, after bigint, through bigint, most integer, OUT reached bigint, OUT blocked boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  following record;
BEGIN
  IF after > _msglog_covered(room, 9223372036854775807) THEN
    RAISE SQLSTATE 'ML001' USING MESSAGE = 'msglog: the cursor is beyond the end of the conversation',
      HINT = 'Pass only the cursors of this conversation''s pages, and call the primary server.';
  END IF;
  reached := greatest(after, _msglog_covered(room, after));
  blocked := false;
  LOOP
    FOR following IN
      SELECT seq, last_seq, message_id FROM (SELECT conversation, seq, last_seq, message_id FROM messages) m
      WHERE conversation = room AND seq > reached ORDER BY seq LIMIT 100
    LOOP
      IF most = 0 OR reached >= through THEN
        RETURN;
      END IF;
      blocked := following.seq - 1 > reached;
      IF blocked THEN
        RETURN;
      END IF;
      reached := greatest(reached, following.last_seq);
      most := most - (following.message_id IS NOT NULL)::integer;
    END LOOP;
    EXIT WHEN NOT FOUND;
  END LOOP;
END $$;

-- Returns the cursor from which the last visible messages up to a number follow. With "message_id IS NOT
-- NULL" alone, the planner may choose the index of the IDs, and sort the whole conversation.
CREATE OR REPLACE FUNCTION _msglog_start(room text, through bigint, most integer) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN coalesce((
    SELECT seq - 1 FROM msglog_visible(room) WHERE seq <= through AND coalesce(message_id, '') <> ''
    ORDER BY seq DESC LIMIT 1 OFFSET greatest(most, 1) - 1), 0);
END $$;

-- A page has one row for each message, in ascending order, or else one row whose message columns
-- are null. The first three columns are the same in all rows.
BEGIN
  CREATE TYPE msglog_page AS (
    next_cursor bigint, -- the cursor for the msglog_read that continues after this page
    waiting boolean,    -- an absent number holds messages back: call again after a pause
    purged boolean,     -- history before this page has been purged
    seq bigint, message_id text, body bytea, created_ms bigint
  );
EXCEPTION WHEN duplicate_object THEN
  NULL;
END;

-- Returns the first messages after a cursor or, unless "through" is null, the last visible ones up to that number.
-- The highest possible number stands for the end of the conversation.
CREATE OR REPLACE FUNCTION _msglog_page(room text, after bigint, through bigint, most integer) RETURNS SETOF msglog_page
LANGUAGE plpgsql AS $$
DECLARE
  scan record;
BEGIN
  PERFORM _msglog_check(ARRAY[room]);
  PERFORM _msglog_require(most BETWEEN 1 AND 1000, 'a page has 1 to 1000 messages');
  -- A cursor must pass only committed rows: after a rollback, a message could take their place.
  -- For the same reason, the numbers that this call voids count only for the next one.
  IF room = ANY (_msglog_written()) THEN
    RAISE invalid_transaction_state USING MESSAGE = 'msglog: this transaction has written to the conversation, and cannot read it',
      HINT = 'Commit after each call, or use autocommit.';
  END IF;

  scan := _msglog_scan(room, after, coalesce(through, 9223372036854775807), CASE WHEN through IS NULL THEN most ELSE 2147483647 END);
  IF scan.blocked THEN
    PERFORM _msglog_void(room, scan.reached);
    IF through < 9223372036854775807 THEN
      most := 0; -- The page must adjoin the messages that the caller has.
    END IF;
  ELSIF scan.reached < nullif(through, 9223372036854775807) THEN
    RAISE SQLSTATE 'ML001' USING MESSAGE = 'msglog: the number is beyond the end of the conversation';
  END IF;

  -- The cursor is settled first. A message that was selected earlier could lack an edit which the cursor passes.
  scan.reached := least(scan.reached, through);
  -- If the visible messages were deleted since the page's start was found, it must not pass for the start of the history.
  RETURN QUERY
  SELECT scan.reached, scan.blocked OR (through IS NOT NULL AND m.seq IS NULL AND after > one.floor), one.floor > after,
    m.seq, m.message_id::text COLLATE "default", m.body, m.created_ms
  FROM (SELECT floor FROM _msglog_cover(room, 0)) one LEFT JOIN ((
    SELECT seq, message_id::text COLLATE "C", body, created_ms FROM (SELECT conversation, seq, created_ms, message_id, body FROM messages) stored
    WHERE through IS NULL AND conversation = room AND seq > after AND seq <= scan.reached AND coalesce(message_id, '') <> ''
    ORDER BY seq DESC LIMIT most
  ) UNION ALL (
    SELECT seq, message_id COLLATE "C", body, created_ms FROM msglog_visible(room)
    WHERE through IS NOT NULL AND seq > after AND seq <= scan.reached AND coalesce(message_id, '') <> ''
    ORDER BY seq DESC LIMIT most
  )) m ON true
  ORDER BY m.seq;
END $$;

-- Raises an error that names what is wrong with an append, if anything is.
CREATE OR REPLACE FUNCTION _msglog_check_append(rooms text[], numbers bigint[], id text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM _msglog_check(rooms);
  PERFORM _msglog_limit_rooms(rooms);
  PERFORM _msglog_require(cardinality(rooms) = cardinality(numbers) AND coalesce(array_ndims(rooms), 1) = 1, 'each conversation needs one number');
  PERFORM _msglog_require(0 < ALL (numbers), 'a number is at least 1');
  PERFORM _msglog_require(octet_length(id) BETWEEN 1 AND 255, 'a message ID has 1 to 255 bytes');
  PERFORM _msglog_require(count(DISTINCT name COLLATE "C") = count(*), 'a conversation is listed twice') FROM unnest(rooms) name;
END $$;

-- Raises an error unless each element is null, or an object without the log's columns. The insert finds unknown columns.
CREATE OR REPLACE FUNCTION _msglog_check_columns(owns jsonb[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM _msglog_require(jsonb_typeof(own) = 'object', 'pass the own columns as a JSON object') FROM unnest(owns) own WHERE own IS NOT NULL;
  PERFORM _msglog_require(name <> ALL ('{conversation,seq,last_seq,created_ms,message_id,body}'), format('the log fills the column %I itself', name))
  FROM unnest(owns) own, jsonb_object_keys(own) name;
END $$;

-- Tells whether an append to one conversation may skip _msglog_check_append, whose queries cost more than
-- storing the message.
CREATE OR REPLACE FUNCTION _msglog_valid_append(room text, number bigint, id text) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT octet_length(room) BETWEEN 1 AND 255 AND number > 0 AND octet_length(id) BETWEEN 1 AND 255
    AND current_setting('transaction_isolation') = 'read committed'
    AND current_setting('transaction_read_only') = 'off' AND has_any_column_privilege('messages'::regclass, 'INSERT')
$$;

-- Returns the outcomes of an append that _msglog_store has refused. It stores the messages of as many conversations
-- as it can, each whole or not at all. It never repeats the same insert, which would double the wait for a lock.
CREATE OR REPLACE FUNCTION _msglog_explain(rooms text[], numbers bigint[], ids text[], contents bytea[], owns jsonb[])
RETURNS TABLE (room text, outcome text, stored_seq bigint) LANGUAGE plpgsql AS $$
DECLARE
  single boolean := cardinality(ids) = 1;
  outcomes text[];
  seqs bigint[];
  outcomes_if_stored text[];
  seqs_if_stored bigint[];
  new_ids text[]; -- null for a duplicate, whose number becomes a void
  storable boolean[]; -- whether the rules allow the rows of the conversation
  unused boolean[]; -- whether the number will have no message, and the rules allow its void
  part record;
  place integer;
BEGIN
  -- This is one query, so if a concurrent call with the same ID has taken a number, it finds the message too.
  WITH entries AS (
    SELECT given.name, given.number, given.i, given.id, earlier.seq, earlier.differs,
      covered >= given.number OR in_history AS taken,
      given.number - covered <= 32 OR _msglog_overdue(created_ms) IS NOT FALSE AS passes,
      first_value(given.number) OVER same_id AS first_number,
      given.content IS DISTINCT FROM first_value(given.content) OVER same_id AS differs_from_first,
      -- A message must not get a lower number than an earlier one, which another call has stored.
      max(earlier.seq) OVER (PARTITION BY given.name COLLATE "C" ORDER BY given.i) > given.number AS overtakes
    FROM (
      SELECT name, number, i, CASE WHEN single THEN ids[1] ELSE id END AS id, content
      FROM unnest(rooms, numbers, ids, contents) WITH ORDINALITY listed(name, number, id, content, i)
    ) given
    CROSS JOIN _msglog_cover(given.name, given.number)
    CROSS JOIN _msglog_history(given.name, given.number, (SELECT _msglog_now()))
    LEFT JOIN LATERAL (
      SELECT seq, body <> wanted AS differs -- An erased body is null, and never differs.
      FROM (SELECT conversation, seq, message_id, body FROM messages) m, (SELECT CASE WHEN single THEN contents[1] ELSE given.content END) own(wanted)
      WHERE conversation = given.name AND message_id BETWEEN given.id AND given.id ORDER BY message_id LIMIT 1
    ) earlier ON true
    WINDOW same_id AS (PARTITION BY given.name COLLATE "C", given.id COLLATE "C" ORDER BY given.i)
  ), judged AS (
    SELECT *, seq IS NULL AND number = first_number AS is_new,
      bool_or(seq IS NULL) OVER run AS has_new,
      bool_or(taken OR (seq IS NULL AND number = first_number AND overtakes) IS TRUE) OVER run AS renumbered,
      bool_or(passes AND NOT taken) OVER run AS run_passes,
      coalesce(max(number) FILTER (WHERE taken) OVER run, 0) AS last_taken
    FROM entries WINDOW run AS (PARTITION BY name COLLATE "C")
  )
  SELECT array_agg(CASE WHEN differs THEN 'conflict' WHEN seq IS NOT NULL THEN 'duplicate' WHEN renumbered THEN 'taken' ELSE 'wait' END ORDER BY i),
    array_agg(seq ORDER BY i),
    array_agg(CASE WHEN is_new THEN 'stored' WHEN seq IS NOT NULL THEN NULL WHEN differs_from_first THEN 'conflict' ELSE 'duplicate' END ORDER BY i),
    array_agg(coalesce(seq, first_number) ORDER BY i),
    array_agg(CASE WHEN is_new THEN id END ORDER BY i),
    array_agg(has_new AND NOT renumbered AND run_passes ORDER BY i),
    array_agg((renumbered OR NOT has_new) AND number > last_taken AND run_passes ORDER BY i)
  INTO outcomes, seqs, outcomes_if_stored, seqs_if_stored, new_ids, storable, unused
  FROM judged;

  -- If this fails, readers void the numbers after the grace period.
  BEGIN
    PERFORM _msglog_store(array_agg(name), array_agg(number), '{NULL}', '{NULL}')
    FROM unnest(rooms, numbers, unused) given(name, number, free) WHERE free HAVING count(*) > 0;
  EXCEPTION WHEN OTHERS OR assert_failure THEN
    RAISE WARNING USING ERRCODE = SQLSTATE, MESSAGE = SQLERRM;
  END;

  -- No query can tell which conversation is locked, so store the rest in eighths. Each repeated call
  -- narrows the waiting part down.
  FOR part IN
    SELECT array_agg(name) AS names, array_agg(number) AS seqs, array_agg(i) AS places,
      CASE WHEN single THEN ids ELSE array_agg(id) END AS ids,
      CASE WHEN single THEN contents ELSE array_agg(CASE WHEN id IS NOT NULL THEN content END) END AS contents,
      CASE WHEN single THEN owns ELSE array_agg(CASE WHEN id IS NOT NULL THEN own END) END AS owns
    FROM (
      SELECT *, (rank() OVER (ORDER BY name COLLATE "C") - 1) * 8 / count(*) OVER () AS eighth
      FROM unnest(rooms, numbers, new_ids, contents, owns, storable) WITH ORDINALITY given(name, number, id, content, own, allowed, i)
      WHERE allowed
    ) rest GROUP BY eighth HAVING count(id) < cardinality(rooms) ORDER BY eighth
  LOOP
    CONTINUE WHEN NOT _msglog_store(part.names, part.seqs, part.ids, part.contents, part.owns);
    FOREACH place IN ARRAY part.places LOOP
      outcomes[place] := coalesce(outcomes_if_stored[place], outcomes[place]);
      seqs[place] := seqs_if_stored[place];
    END LOOP;
  END LOOP;
  RETURN QUERY SELECT * FROM unnest(rooms, outcomes, seqs);
END $$;

-- The calls.

-- Stores a message under a number from seqsvr. "own" is null, or has the values of the application's columns. The outcome is one of:
--
--   stored     The message has this number, once the transaction commits.
--   duplicate  A message with this ID is stored already, as stored_seq.
--   conflict   Likewise, but its body differs. This body is not stored.
--   taken      Readers have passed the number. Allocate another, with a new request ID.
--   wait       Repeat the call with the same number, after a pause.
CREATE OR REPLACE FUNCTION msglog_append(room text, number bigint, id text, content bytea, own jsonb, OUT outcome text, OUT stored_seq bigint)
LANGUAGE plpgsql AS $$
DECLARE
  owns jsonb[];
BEGIN
  content := coalesce(content, ''); -- Only an erasure makes a body null.
  IF _msglog_valid_append(room, number, id) IS NOT TRUE THEN
    PERFORM _msglog_check_append(ARRAY[room], ARRAY[number], id);
  END IF;
  IF own IS NOT NULL THEN
    owns := ARRAY[own];
    PERFORM _msglog_check_columns(owns);
  END IF;
  IF _msglog_store(ARRAY[room], ARRAY[number], ARRAY[id], ARRAY[content], owns) THEN
    outcome := 'stored';
    stored_seq := number;
  ELSE
    SELECT one.outcome, one.stored_seq INTO outcome, stored_seq FROM _msglog_explain(ARRAY[room], ARRAY[number], ARRAY[id], ARRAY[content], owns) one;
  END IF;
END $$;

-- Stores one message in several conversations, each under its own number. Returns an outcome of
-- msglog_append for each, in the order of the arrays.
CREATE OR REPLACE FUNCTION msglog_append_many(rooms text[], numbers bigint[], id text, content bytea, own jsonb)
RETURNS TABLE (room text, outcome text, stored_seq bigint) LANGUAGE plpgsql AS $$
DECLARE
  one_room boolean := cardinality(rooms) = 1 AND cardinality(numbers) = 1 AND _msglog_valid_append(rooms[1], numbers[1], id);
  owns jsonb[];
BEGIN
  content := coalesce(content, '');
  IF one_room IS NOT TRUE THEN
    PERFORM _msglog_check_append(rooms, numbers, id);
    IF cardinality(rooms) = 0 THEN
      RETURN;
    END IF;
  END IF;
  IF own IS NOT NULL THEN
    owns := ARRAY[own];
    PERFORM _msglog_check_columns(owns);
  END IF;
  IF NOT _msglog_store(rooms, numbers, ARRAY[id], ARRAY[content], owns) THEN
    RETURN QUERY SELECT * FROM _msglog_explain(rooms, numbers, ARRAY[id], ARRAY[content], owns);
  ELSIF one_room THEN
    room := rooms[1];
    outcome := 'stored';
    stored_seq := numbers[1];
    RETURN NEXT;
  ELSE
    RETURN QUERY SELECT name, 'stored', number FROM unnest(rooms, numbers) given(name, number);
  END IF;
END $$;

-- Stores up to 500 messages in order. Each conversation's messages need consecutive numbers, from one allocation without
-- a message's ID as its request ID. Returns an outcome of msglog_append for each, in the order of the arrays.
--
-- A conversation's new messages are stored together, or all get "wait" or "taken". After "wait", repeat all its entries
-- with the same numbers. After "taken", allocate a new range for them.
CREATE OR REPLACE FUNCTION msglog_append_rows(rooms text[], numbers bigint[], ids text[], contents bytea[], owns jsonb[])
RETURNS TABLE (room text, outcome text, stored_seq bigint) LANGUAGE plpgsql AS $$
BEGIN
  PERFORM _msglog_require(cardinality(rooms) <= 500, 'a batch has at most 500 messages');
  PERFORM _msglog_check(rooms);
  PERFORM _msglog_require(cardinality(rooms) = ALL (ARRAY[cardinality(numbers), cardinality(ids), cardinality(contents)]),
    'each message needs a conversation, a number, an ID and a body');
  IF cardinality(rooms) = 0 THEN
    RETURN;
  END IF;
  PERFORM _msglog_require(0 < ALL (numbers), 'a number is at least 1');
  PERFORM _msglog_require(count(*) = 0, 'a message ID has 1 to 255 bytes') FROM unnest(ids) id WHERE coalesce(octet_length(id), 0) NOT BETWEEN 1 AND 255;
  PERFORM _msglog_require(bool_and(step = 1) IS NOT FALSE, 'the messages of a conversation need consecutive numbers, in ascending order')
  FROM (SELECT number - lag(number) OVER (PARTITION BY name COLLATE "C" ORDER BY i) FROM unnest(rooms, numbers) WITH ORDINALITY given(name, number, i)) steps(step);
  -- The helpers index these arrays from 1.
  ids := ARRAY(SELECT unnest(ids));
  contents := ARRAY(SELECT coalesce(content, '') FROM unnest(contents) content);
  IF owns IS NOT NULL THEN
    PERFORM _msglog_require(cardinality(owns) = cardinality(rooms), 'each message needs an element in the array of own columns');
    PERFORM _msglog_check_columns(owns);
    owns := ARRAY(SELECT unnest(owns));
  END IF;
  IF _msglog_store(rooms, numbers, ids, contents, owns) THEN
    RETURN QUERY SELECT name, 'stored', number FROM unnest(rooms, numbers) given(name, number);
  ELSE
    RETURN QUERY SELECT * FROM _msglog_explain(rooms, numbers, ids, contents, owns);
  END IF;
END $$;

-- These are the appends without own columns. Default arguments would have to replace them, and grants may depend on them.
-- The batch has no overload, because the installations of earlier releases refer to it by its name alone.
CREATE OR REPLACE FUNCTION msglog_append(room text, number bigint, id text, content bytea, OUT outcome text, OUT stored_seq bigint)
LANGUAGE plpgsql AS $$
BEGIN
  SELECT * INTO outcome, stored_seq FROM msglog_append(room, number, id, content, NULL);
END $$;

CREATE OR REPLACE FUNCTION msglog_append_many(rooms text[], numbers bigint[], id text, content bytea)
RETURNS TABLE (room text, outcome text, stored_seq bigint) LANGUAGE plpgsql AS $$
BEGIN
  RETURN QUERY SELECT * FROM msglog_append_many(rooms, numbers, id, content, NULL);
END $$;

CREATE OR REPLACE FUNCTION msglog_append_batch(rooms text[], numbers bigint[], ids text[], contents bytea[])
RETURNS TABLE (room text, outcome text, stored_seq bigint) LANGUAGE plpgsql AS $$
BEGIN
  RETURN QUERY SELECT * FROM msglog_append_rows(rooms, numbers, ids, contents, NULL);
END $$;

-- Gives back a number from seqsvr that its writer will not use, so that readers need not wait for it. The outcome is one of:
--
--   voided  The number has a void row, once the transaction commits.
--   taken   The number has a row already, or readers have passed it. Nothing is left to do.
--   wait    Repeat the call after a pause, or leave the number to the readers.
CREATE OR REPLACE FUNCTION msglog_void(room text, number bigint, OUT outcome text) LANGUAGE plpgsql AS $$
BEGIN
  PERFORM _msglog_check(ARRAY[room]);
  PERFORM _msglog_require(number > 0, 'a number is at least 1');
  IF _msglog_store(ARRAY[room], ARRAY[number], '{NULL}', '{NULL}') THEN
    outcome := 'voided';
  ELSE
    SELECT CASE WHEN covered >= number OR in_history THEN 'taken' ELSE 'wait' END INTO outcome
    FROM _msglog_cover(room, number), _msglog_history(room, number, _msglog_now());
  END IF;
END $$;

-- Returns the whole row of a message, with the application's own columns. Call it laterally for each row of a page. A join
-- with the table could miss the row, because the page's function has a newer snapshot than the query that calls it.
CREATE OR REPLACE FUNCTION msglog_row(room text, number bigint) RETURNS SETOF messages LANGUAGE plpgsql VOLATILE ROWS 1 AS $$
BEGIN
  RETURN QUERY SELECT m.* FROM messages m
  WHERE m.conversation = msglog_row.room AND m.seq BETWEEN msglog_row.number AND msglog_row.number ORDER BY m.seq LIMIT 1;
END $$;

-- Returns the messages after a cursor, which is 0 or the next_cursor of a page.
CREATE OR REPLACE FUNCTION msglog_read(room text, after bigint, most integer DEFAULT 100) RETURNS SETOF msglog_page
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM _msglog_require(after >= 0, 'a cursor is 0, or the next_cursor of a page');
  RETURN QUERY SELECT * FROM _msglog_page(room, after, NULL, most);
END $$;

-- Like msglog_read, for a reader to which seqsvr reported the number "issued" waited_ms ago. Repeat
-- the call until the cursor reaches that number. After the grace period it voids the number, so a
-- late writer has to take a new one, which the reader's watch reports. With a null waited_ms, it is msglog_read.
CREATE OR REPLACE FUNCTION msglog_follow(room text, after bigint, issued bigint, waited_ms double precision, most integer DEFAULT 100)
RETURNS SETOF msglog_page LANGUAGE plpgsql AS $$
DECLARE
  page msglog_page;
  needed bigint[];
BEGIN
  PERFORM _msglog_require(issued >= 0, 'pass the number that seqsvr reported');
  FOR page IN SELECT * FROM msglog_read(room, after, most) LOOP
    IF page.seq IS NULL AND NOT page.waiting AND page.next_cursor < issued AND waited_ms IS NOT NULL THEN
      page.waiting := true;
      needed := ARRAY(SELECT page.next_cursor + generate_series(1, least(issued - 1 - page.next_cursor, 32))) || issued;
      IF waited_ms >= _msglog_grace() AND _msglog_may_void(room, needed) THEN
        PERFORM _msglog_store(ARRAY[room], ARRAY[issued], '{NULL}', '{NULL}');
      END IF;
    END IF;
    RETURN NEXT page;
  END LOOP;
END $$;

-- Like msglog_follow, for many readers in one query. Returns a page for each, in the order of the arrays.
-- A page passes at most "most" rows, including voids, so it can be empty without waiting. It is "ahead"
-- if its cursor is negative or beyond the end of the conversation, which does not fail the others.
--
-- If waited_ms is null, the call voids no number at the conversation's end, and the page waits only if an absent number
-- holds a row back. That suits a declared gap, which nobody has to pass until a row follows it.
--
-- A call reads at most 5,000 conversations, and begins no page after 10,000 rows or 8 MiB. The other
-- conversations get empty pages, which the caller repeats like any that end below the reported number. If their
-- waited_ms is null, these pages wait, or the caller would take a gap that holds messages for an empty one.
CREATE OR REPLACE FUNCTION msglog_follow_many(rooms text[], afters bigint[], issued bigint[], waited_ms double precision[], most integer DEFAULT 100)
RETURNS TABLE (room text, next_cursor bigint, waiting boolean, purged boolean, ahead boolean, seq bigint, message_id text, body bytea, created_ms bigint)
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  grace bigint := _msglog_grace();
  place integer;
  may_void boolean;
  noted integer := 0;
  stuck_rooms text[];
  stuck_cursors bigint[];
  stuck_issued bigint[];
  stuck_waited double precision[];
  rooms_max CONSTANT integer := 5000;
  rows_left integer := 10000;
  bytes_left bigint := 8 * 1024 * 1024;
  skipped integer := 0; -- the conversations before those that are read
  answered integer;
BEGIN
  PERFORM _msglog_check(rooms);
  PERFORM _msglog_require(cardinality(rooms) = ALL (ARRAY[cardinality(afters), cardinality(issued), cardinality(waited_ms)]),
    'each conversation needs a cursor, the number that seqsvr reported, and the milliseconds since then');
  PERFORM _msglog_require(num_nulls(VARIADIC afters) = 0, 'a cursor is 0, or the next_cursor of a page');
  PERFORM _msglog_require(0 <= ALL (issued), 'pass the number that seqsvr reported');
  PERFORM _msglog_require(most BETWEEN 1 AND 1000, 'a page has 1 to 1000 messages');
  -- See _msglog_page.
  IF rooms && _msglog_written() THEN
    RAISE invalid_transaction_state USING MESSAGE = 'msglog: this transaction has written to the conversation, and cannot read it',
      HINT = 'Commit after each call, or use autocommit.';
  END IF;
  -- The loop below indexes the arrays from 1.
  issued := ARRAY(SELECT unnest(issued));
  waited_ms := ARRAY(SELECT unnest(waited_ms));
  IF cardinality(rooms) > rooms_max THEN
    RAISE WARNING 'msglog: a call reads at most % of these % conversations: pass fewer', rooms_max, cardinality(rooms);
    -- The part is random, so that conversations behind a hung writer do not keep the others from their turn.
    skipped := rooms_max * floor(random() * ceil(cardinality(rooms)::numeric / rooms_max));
    RETURN QUERY SELECT name, after, waited IS NULL, false, false, NULL::bigint, NULL::text, NULL::bytea, NULL::bigint
    FROM unnest(rooms, afters, waited_ms) given(name, after, waited) LIMIT skipped;
  END IF;
  answered := skipped;

  -- One statement has one snapshot, so its messages are exactly those up to the cursors. Nested loops
  -- keep the order of the arrays, and of each conversation's index.
  FOR place, may_void, room, next_cursor, waiting, purged, ahead, seq, message_id, body, created_ms IN
    SELECT given.i, scan.stop IS NOT NULL OR given.waited >= grace, given.name, page.reached,
      page.reached < given.reported AND NOT page.beyond AND (scan.stop IS NOT NULL OR scan.found < most AND given.waited IS NOT NULL),
      cover.floor > given.after AND NOT page.beyond, page.beyond, m.seq, m.message_id::text COLLATE "default", m.body, m.created_ms
    FROM unnest(rooms, afters, issued, waited_ms) WITH ORDINALITY given(name, after, reported, waited, i)
    CROSS JOIN LATERAL (SELECT greatest(given.after, covered) AS start, covered, floor FROM _msglog_cover(given.name, given.after) OFFSET 0) cover
    CROSS JOIN LATERAL (
      SELECT count(*) AS found, min(previous) FILTER (WHERE seq - 1 > previous) AS stop, max(last_seq) AS last
      FROM (
        SELECT seq, last_seq, lag(last_seq, 1, cover.start) OVER (ORDER BY seq) AS previous
        FROM (
          SELECT seq, last_seq FROM (SELECT conversation, seq, last_seq FROM messages) stored
          WHERE conversation = given.name AND seq > cover.start ORDER BY seq LIMIT most
        ) later
      ) following
    ) scan
    CROSS JOIN LATERAL (
      SELECT CASE WHEN given.after < 0 THEN given.after ELSE coalesce(scan.stop, scan.last, cover.start) END AS reached,
        given.after < 0 OR scan.found = 0 AND cover.covered < given.after AS beyond
    ) page
    LEFT JOIN LATERAL (
      SELECT * FROM (SELECT conversation, seq, created_ms, message_id, body FROM messages) stored
      WHERE page.reached > cover.start AND conversation = given.name AND seq > cover.start AND seq <= page.reached AND coalesce(message_id, '') <> ''
      ORDER BY seq LIMIT most
    ) m ON true
    WHERE given.i > skipped AND given.i <= skipped + rooms_max
  LOOP
    EXIT WHEN place > answered AND (rows_left <= 0 OR bytes_left <= 0);
    RETURN NEXT;
    answered := place;
    rows_left := rows_left - 1;
    bytes_left := bytes_left - coalesce(octet_length(body), 0);
    IF waiting AND may_void AND place > noted THEN
      noted := place;
      stuck_rooms := stuck_rooms || room;
      stuck_cursors := stuck_cursors || next_cursor;
      stuck_issued := stuck_issued || issued[place];
      stuck_waited := stuck_waited || waited_ms[place];
    END IF;
  END LOOP;
  RETURN QUERY SELECT name, after, waited IS NULL, false, false, NULL::bigint, NULL::text, NULL::bytea, NULL::bigint
  FROM unnest(rooms, afters, waited_ms) given(name, after, waited) OFFSET answered;
  IF stuck_rooms IS NOT NULL THEN
    PERFORM _msglog_void_many(stuck_rooms, stuck_cursors, stuck_issued, stuck_waited);
  END IF;
END $$;

-- Returns the newest visible messages, as far as no absent number holds them back. Continue with
-- msglog_read in either case: a busy conversation nearly always has an absent number near its end.
CREATE OR REPLACE FUNCTION msglog_tail(room text, most integer DEFAULT 100) RETURNS SETOF msglog_page
LANGUAGE plpgsql AS $$
BEGIN
  RETURN QUERY SELECT * FROM _msglog_page(room, _msglog_start(room, 9223372036854775807, most), 9223372036854775807, most);
END $$;

-- Returns the last visible messages below a message's number. A waiting page has none: repeat the call.
CREATE OR REPLACE FUNCTION msglog_before(room text, number bigint, most integer DEFAULT 100) RETURNS SETOF msglog_page
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM _msglog_require(number > 0, 'a number is at least 1');
  RETURN QUERY SELECT * FROM _msglog_page(room, _msglog_start(room, number - 1, most), number - 1, most);
END $$;

-- Counts the visible messages after each conversation's read position, in the order of the arrays. It
-- stops counting at "most", unless that is null.
CREATE OR REPLACE FUNCTION msglog_unread(rooms text[], positions bigint[], most integer) RETURNS TABLE (room text, unread bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
  PERFORM _msglog_limit_rooms(rooms);
  PERFORM _msglog_require(cardinality(rooms) = cardinality(positions) AND array_position(positions, NULL) IS NULL,
    'each conversation needs one read position');
  PERFORM _msglog_require(coalesce(most, 1) >= 1, 'the limit of an unread count is at least 1');
  RETURN QUERY
  SELECT given.name, (
    SELECT count(*) FROM (
      SELECT FROM msglog_visible(given.name) WHERE seq > given.read_up_to AND coalesce(message_id, '') <> '' ORDER BY seq LIMIT most
    ) later)
  FROM unnest(rooms, positions) WITH ORDINALITY given(name, read_up_to, i) ORDER BY given.i;
END $$;

-- A default argument would have to replace this function, on which views and grants may depend.
CREATE OR REPLACE FUNCTION msglog_unread(rooms text[], positions bigint[]) RETURNS TABLE (room text, unread bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN QUERY SELECT * FROM msglog_unread(rooms, positions, NULL);
END $$;

-- Returns the last visible message of each conversation that has one, in the order of the array. It
-- never waits for a writer, so its numbers are not cursors.
CREATE OR REPLACE FUNCTION msglog_latest(rooms text[]) RETURNS TABLE (room text, seq bigint, message_id text, body bytea, created_ms bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
  PERFORM _msglog_limit_rooms(rooms);
  RETURN QUERY
  SELECT given.name, newest.seq, newest.message_id::text COLLATE "default", newest.body, newest.created_ms
  FROM unnest(rooms) WITH ORDINALITY given(name, i), LATERAL (
    SELECT m.seq, m.message_id, m.body, m.created_ms FROM msglog_visible(given.name) m
    WHERE coalesce(m.message_id, '') <> '' ORDER BY m.seq DESC LIMIT 1
  ) newest ORDER BY given.i;
END $$;

-- Deletes the messages up to a number, and forgets their IDs. Returns "purged", or "wait" if nothing
-- was deleted: commit, and repeat the call after a pause.
CREATE OR REPLACE FUNCTION msglog_purge(room text, through bigint, OUT outcome text)
LANGUAGE plpgsql SET lock_timeout = '10ms' AS $$
DECLARE
  scan record;
  new_floor bigint;
BEGIN
  PERFORM _msglog_check(ARRAY[room]);
  PERFORM _msglog_require(through >= 0, 'the number to purge through is at least 0');
  -- Every number of the range needs its row first, so that no slow writer is still storing one.
  scan := _msglog_scan(room, 0, through, 2147483647);
  IF scan.blocked THEN
    PERFORM _msglog_void(room, scan.reached);
    outcome := 'wait';
    RETURN;
  END IF;

  new_floor := _msglog_covered(room, least(through, scan.reached));
  IF new_floor > 0 THEN
    PERFORM _msglog_delete(room, new_floor);
  END IF;
  outcome := 'purged';
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  outcome := 'wait';
END $$;

IF callers IS NOT NULL THEN
  EXECUTE 'GRANT EXECUTE ON FUNCTION _msglog_valid_append, _msglog_check_append, _msglog_check_columns, _msglog_store, _msglog_explain, '
    || '_msglog_history, _msglog_check_voids, msglog_visible, msglog_append_batch, msglog_append_rows, msglog_row, msglog_void, '
    || 'msglog_append(text, bigint, text, bytea, jsonb), msglog_append_many(text[], bigint[], text, bytea, jsonb) TO ' || callers;
END IF;

-- These settings last for the duration of a call.
--
-- The path names the schema itself, because "$user" would mean the caller. Unless pg_temp is listed,
-- a temporary table comes first.
--
-- Statistics describe an average conversation, and can be stale. Each query above therefore asks for
-- the order of one index, with a range even for a single row, and the planner may not get that order
-- otherwise. It gives the remaining small sorts a huge cost, which must not start the JIT compiler.
FOR callable IN
  SELECT oid FROM pg_proc WHERE pronamespace = quote_ident(current_schema())::regnamespace
    AND proname ~ '^msglog_(append|append_many|append_batch|append_rows|void|row|read|follow|follow_many|tail|before|unread|latest|purge)$'
LOOP
  EXECUTE 'ALTER FUNCTION ' || callable || ' SET search_path = ' || quote_ident(current_schema()) || ', pg_temp'
    || ' SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan';
END LOOP;

-- The helpers that write fire the application's triggers, which may need the installation's whole
-- path. The calls must not have it: after the schema is renamed, they could find another log there.
FOR callable IN
  SELECT oid FROM pg_proc WHERE pronamespace = quote_ident(current_schema())::regnamespace AND proname ~ '^_msglog_(store|fill|fill_holes|delete)$'
LOOP
  EXECUTE 'ALTER FUNCTION ' || callable || ' SET search_path = '
    || (SELECT string_agg(quote_ident(name), ', ') FROM unnest(current_schemas(false)) name) || ', pg_temp';
END LOOP;

END $install$;
