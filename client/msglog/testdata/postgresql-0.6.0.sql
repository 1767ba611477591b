-- The message log as PostgreSQL functions, for applications in any language. They share the table
-- with the Go package msglog. docs/use/message-log-sql.md describes the calls, and
-- docs/reference/message-table.md the rules that they follow.
--
--   psql --single-transaction --set ON_ERROR_STOP=1 --file postgresql.sql
--
-- Running this file again keeps the messages. The functions use the table in the schema in which
-- they were created.
--
-- No function sleeps, or waits more than 10 ms for a lock. It tells its caller to repeat the call
-- instead, so that a hung writer cannot fill a connection pool with the calls of its conversation.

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

-- Helpers. Applications do not call the functions whose names begin with an underscore.

CREATE OR REPLACE FUNCTION _msglog_now() RETURNS bigint LANGUAGE sql AS $$
  SELECT (extract(epoch FROM clock_timestamp()) * 1000)::bigint
$$;

-- Tells whether a row is older than the grace period. So is one from the distant future, because a
-- writer's wrong clock must not stop the readers.
CREATE OR REPLACE FUNCTION _msglog_overdue(created_ms bigint) RETURNS boolean
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
  RETURN abs(_msglog_now() - created_ms) >= coalesce(nullif(current_setting('msglog.grace_ms', true), '')::bigint, 1000);
END $$;

CREATE OR REPLACE FUNCTION _msglog_require(holds boolean, problem text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF holds IS NOT TRUE THEN
    RAISE invalid_parameter_value USING MESSAGE = 'msglog: ' || problem;
  END IF;
END $$;

CREATE OR REPLACE FUNCTION _msglog_check(room text) RETURNS void
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
  PERFORM _msglog_require(octet_length(room) BETWEEN 1 AND 255, 'a conversation has 1 to 255 bytes');
  -- An older snapshot would hide the voids that a writer must see.
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE invalid_transaction_state USING MESSAGE = 'msglog: the isolation level must be READ COMMITTED';
  END IF;
END $$;

-- Returns the conversations in which the current transaction has inserted rows.
CREATE OR REPLACE FUNCTION _msglog_written() RETURNS text[] LANGUAGE sql AS $$
  SELECT coalesce(nullif(current_setting('msglog.written', true), ''), '{}')::text[]
$$;

-- Returns the highest purged number.
CREATE OR REPLACE FUNCTION _msglog_floor(room text) RETURNS bigint
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
  RETURN coalesce((SELECT last_seq FROM messages WHERE conversation = room AND seq = 0), 0);
END $$;

-- Returns the highest number that the rows up to a number cover. STABLE gives both queries one snapshot.
CREATE OR REPLACE FUNCTION _msglog_covered(room text, number bigint) RETURNS bigint
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
  RETURN greatest(_msglog_floor(room),
    (SELECT last_seq FROM messages WHERE conversation = room AND seq <= number ORDER BY seq DESC LIMIT 1));
END $$;

-- Inserts a message, or a void if the ID is null. Returns false, and changes nothing, if the number
-- or the ID is taken, another transaction is using them, or too many lower numbers are still absent.
CREATE OR REPLACE FUNCTION _msglog_insert(room text, number bigint, id text, content bytea) RETURNS boolean
LANGUAGE plpgsql SET search_path FROM CURRENT SET lock_timeout = '10ms' AS $$
DECLARE
  below bigint;
BEGIN
  INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id, body)
  VALUES (room, number, number, _msglog_now(), id, content);
  -- Purged numbers, and most of a long gap, have no rows that the primary key could protect. This
  -- check must follow the insert, so that it sees a purge that has just deleted the number's row.
  below := _msglog_covered(room, number - 1);
  IF below >= number THEN
    RAISE SQLSTATE 'ML000';
  END IF;

  IF number - below > 32 THEN
    -- While lower numbers keep getting their rows, the absent ones are a backlog and not a gap.
    IF NOT _msglog_overdue((SELECT created_ms FROM messages WHERE conversation = room AND seq < number ORDER BY seq DESC LIMIT 1)) THEN
      RAISE SQLSTATE 'ML000';
    END IF;
    -- A slow writer inside the gap has to insert one of these rows too, so one of the two fails.
    INSERT INTO messages (conversation, seq, last_seq, created_ms)
    SELECT room, below + i, CASE WHEN i = 32 THEN number - 1 ELSE below + i END, _msglog_now() FROM generate_series(1, 32) i;
    -- A concurrent purge may have deleted the rows with which they should conflict.
    IF _msglog_floor(room) > below THEN
      RAISE SQLSTATE 'ML000';
    END IF;
  END IF;
  PERFORM set_config('msglog.written', (_msglog_written() || room)::text, true);
  RETURN true;
EXCEPTION WHEN SQLSTATE 'ML000' OR unique_violation OR lock_not_available OR deadlock_detected THEN
  RETURN false;
END $$;

-- Voids absent numbers after a cursor, up to a count, if the rows that follow them are overdue.
-- Returns false if another transaction is using one of them.
CREATE OR REPLACE FUNCTION _msglog_void(room text, after bigint, most integer) RETURNS boolean
LANGUAGE plpgsql SET search_path FROM CURRENT SET lock_timeout = '10ms' AS $$
BEGIN
  INSERT INTO messages (conversation, seq, last_seq, created_ms)
  SELECT room, absent, absent, _msglog_now()
  FROM (
    SELECT seq, created_ms, lag(last_seq, 1, after) OVER (ORDER BY seq) AS previous
    FROM (SELECT seq, last_seq, created_ms FROM messages WHERE conversation = room AND seq > after ORDER BY seq LIMIT most) later
  ) holes, generate_series(previous + 1, previous + least(seq - 1 - previous, 32)) absent
  WHERE seq - 1 > previous AND _msglog_overdue(created_ms)
  ORDER BY absent LIMIT most
  ON CONFLICT DO NOTHING;
  IF FOUND THEN
    PERFORM set_config('msglog.written', (_msglog_written() || room)::text, true);
  END IF;
  RETURN true;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  RETURN false;
END $$;

-- Follows consecutive rows from a cursor, until it has passed so many messages or reaches the
-- number "through". It is blocked if an absent number stops it while a later row exists.
CREATE OR REPLACE FUNCTION _msglog_scan(room text, after bigint, through bigint, most integer, OUT reached bigint, OUT blocked boolean)
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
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
    FOR following IN SELECT seq, last_seq, message_id FROM messages WHERE conversation = room AND seq > reached ORDER BY seq LIMIT 100 LOOP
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

-- Returns the cursor from which the last messages up to a number follow. With "message_id IS NOT
-- NULL" alone, the planner may choose the index of the IDs, and sort the whole conversation.
CREATE OR REPLACE FUNCTION _msglog_start(room text, through bigint, most integer) RETURNS bigint
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
  RETURN coalesce((
    SELECT seq - 1 FROM messages WHERE conversation = room AND seq <= through AND coalesce(message_id, '') <> '' AND last_seq <> 0
    ORDER BY seq DESC LIMIT 1 OFFSET greatest(most, 1) - 1), 0);
END $$;

-- A page has one row for each message, in ascending order, or else one row whose message columns
-- are null. The first three columns are the same in all rows.
DO $$ BEGIN
  CREATE TYPE msglog_page AS (
    next_cursor bigint, -- the cursor for the msglog_read that continues after this page
    waiting boolean,    -- an absent number holds messages back: call again after a pause
    purged boolean,     -- history before this page has been purged
    seq bigint, message_id text, body bytea, created_ms bigint
  );
EXCEPTION WHEN duplicate_object THEN
  NULL;
END $$;

-- Returns the first messages after a cursor or, unless "through" is null, the last ones up to that number.
CREATE OR REPLACE FUNCTION _msglog_page(room text, after bigint, through bigint, most integer) RETURNS SETOF msglog_page
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
  scan record;
BEGIN
  PERFORM _msglog_check(room);
  PERFORM _msglog_require(most BETWEEN 1 AND 1000, 'a page has 1 to 1000 messages');
  -- A cursor must pass only committed rows: after a rollback, a message could take their place.
  -- For the same reason, the numbers that this call voids count only for the next one.
  IF room = ANY (_msglog_written()) THEN
    RAISE invalid_transaction_state USING MESSAGE = 'msglog: this transaction has written to the conversation, and cannot read it',
      HINT = 'Commit after each call, or use autocommit.';
  END IF;

  scan := _msglog_scan(room, after, coalesce(through, 9223372036854775807), CASE WHEN through IS NULL THEN most ELSE 2147483647 END);
  IF scan.blocked THEN
    IF NOT _msglog_void(room, scan.reached, 1000) THEN
      -- A lock on a later number must not keep the reader from the messages before it.
      PERFORM _msglog_void(room, scan.reached, 1);
    END IF;
    IF through IS NOT NULL THEN
      most := 0; -- The page must adjoin the messages that the caller has.
    END IF;
  ELSIF scan.reached < through THEN
    RAISE SQLSTATE 'ML001' USING MESSAGE = 'msglog: the number is beyond the end of the conversation';
  END IF;

  scan.reached := least(scan.reached, through);
  RETURN QUERY
  SELECT scan.reached, scan.blocked, _msglog_floor(room) > after, m.seq, m.message_id COLLATE "default", m.body, m.created_ms
  FROM (SELECT) one LEFT JOIN (
    SELECT * FROM messages
    WHERE conversation = room AND seq > after AND seq <= scan.reached AND coalesce(message_id, '') <> ''
    ORDER BY seq DESC LIMIT most
  ) m ON true
  ORDER BY m.seq;
END $$;

-- The calls.

-- Stores a message under a number from seqsvr. The outcome is one of:
--
--   stored     The message has this number, once the transaction commits.
--   duplicate  A message with this ID is stored already, as stored_seq.
--   conflict   Likewise, but its body differs. This body is not stored.
--   taken      Readers have passed the number. Allocate another, with a new request ID.
--   wait       Repeat the call with the same number, after a pause.
CREATE OR REPLACE FUNCTION msglog_append(room text, number bigint, id text, content bytea, OUT outcome text, OUT stored_seq bigint)
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
  taken boolean;
BEGIN
  PERFORM _msglog_check(room);
  PERFORM _msglog_require(number > 0, 'a number is at least 1');
  PERFORM _msglog_require(octet_length(id) BETWEEN 1 AND 255, 'a message ID has 1 to 255 bytes');
  IF _msglog_insert(room, number, id, content) THEN
    outcome := 'stored';
    stored_seq := number;
    RETURN;
  END IF;

  -- Look at the number first. If a concurrent call with the same ID has taken it, the second query
  -- then finds its message.
  taken := _msglog_covered(room, number) >= number;
  SELECT seq, CASE WHEN content <> '' AND body IS DISTINCT FROM content THEN 'conflict' ELSE 'duplicate' END
  INTO stored_seq, outcome FROM messages WHERE conversation = room AND message_id = id;
  IF NOT FOUND THEN
    outcome := CASE WHEN taken THEN 'taken' ELSE 'wait' END;
  ELSIF NOT taken THEN
    -- The number is not needed. If this fails, readers void it after the grace period.
    PERFORM _msglog_insert(room, number, NULL, NULL);
  END IF;
END $$;

-- Returns the messages after a cursor, which is 0 or the next_cursor of a page.
CREATE OR REPLACE FUNCTION msglog_read(room text, after bigint, most integer DEFAULT 100) RETURNS SETOF msglog_page
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
  PERFORM _msglog_require(after >= 0, 'a cursor is 0, or the next_cursor of a page');
  RETURN QUERY SELECT * FROM _msglog_page(room, after, NULL, most);
END $$;

-- Returns the newest messages, as far as no absent number holds them back. Continue with
-- msglog_read in either case: a busy conversation nearly always has an absent number near its end.
CREATE OR REPLACE FUNCTION msglog_tail(room text, most integer DEFAULT 100) RETURNS SETOF msglog_page
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
  RETURN QUERY SELECT * FROM _msglog_page(room, _msglog_start(room, 9223372036854775807, most), NULL, most);
END $$;

-- Returns the last messages below a message's number. A waiting page has none: repeat the call.
CREATE OR REPLACE FUNCTION msglog_before(room text, number bigint, most integer DEFAULT 100) RETURNS SETOF msglog_page
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
  PERFORM _msglog_require(number > 0, 'a number is at least 1');
  RETURN QUERY SELECT * FROM _msglog_page(room, _msglog_start(room, number - 1, most), number - 1, most);
END $$;

-- Counts the stored messages after each conversation's read position, in the order of the arrays.
CREATE OR REPLACE FUNCTION msglog_unread(rooms text[], positions bigint[]) RETURNS TABLE (room text, unread bigint)
LANGUAGE plpgsql STABLE SET search_path FROM CURRENT AS $$
BEGIN
  PERFORM _msglog_require(cardinality(rooms) = cardinality(positions) AND array_position(positions, NULL) IS NULL,
    'each conversation needs one read position');
  RETURN QUERY
  SELECT given.name, (SELECT count(message_id) FROM messages WHERE conversation = given.name AND seq > given.read_up_to)
  FROM unnest(rooms, positions) WITH ORDINALITY given(name, read_up_to, i) ORDER BY given.i;
END $$;
