import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.seqsvr.Difference;
import io.github.seqsvr.Result;
import io.github.seqsvr.SeqsvrClient;
import io.github.seqsvr.SeqsvrException;
import io.github.seqsvr.Space;
import io.github.seqsvr.Watch;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLWarning;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Scanner;
import java.util.stream.LongStream;

/**
 * A chat on PostgreSQL, whose readers miss no message. sdks/java/README.md shows how to run it.
 *
 * <pre>
 * Chat.java send SPACE ROOM...    stores each line "ID TEXT" of its input in the rooms, and prints its numbers
 * Chat.java load SPACE ROOM       stores all those lines in one room, in order and in batches
 * Chat.java follow SPACE ROOM...  prints the rooms' messages
 * </pre>
 *
 * <p>Each space needs its own table. Set MSGLOG_SCHEMA to the schema that has its table and functions.
 */
public class Chat {
    private static final int TICK_MILLIS = 50;
    private static final int ROOMS_PER_QUERY = 2000; // the functions take at most 5,000
    private static final int BATCH = 500;
    /** An empty gap is read again so long after its report, for the sake of slow writers. */
    private static final List<Duration> GAP_READS = List.of(Duration.ofSeconds(5), Duration.ofMinutes(1));
    private static final String SCHEMA = System.getenv().getOrDefault("MSGLOG_SCHEMA", "");

    /** Prepares a call of one of the log's functions, with four arguments. */
    static PreparedStatement prepare(Connection db, String function) throws Exception {
        String schema = '"' + SCHEMA.replace("\"", "\"\"") + "\".";
        return db.prepareStatement("SELECT * FROM " + schema + function + "(?, ?, ?, ?)");
    }

    /** Stores a message in each room or inbox. After an exception, call it again with the same ID. */
    static List<Long> send(Connection db, Space space, List<String> rooms, String id, String text) throws Exception {
        if (rooms.size() > ROOMS_PER_QUERY) {
            List<Long> all = new ArrayList<>(send(db, space, rooms.subList(0, ROOMS_PER_QUERY), id, text));
            all.addAll(send(db, space, rooms.subList(ROOMS_PER_QUERY, rooms.size()), id, text));
            return all;
        }
        Map<String, Long> numbers = new HashMap<>();
        Map<String, Long> stored = new HashMap<>();
        space.allocMany(rooms, 1, id).forEach(result -> numbers.put(result.key(), result.get().first()));
        try (PreparedStatement append = prepare(db, "msglog_append_many")) {
            for (int tries = 0; tries < 1000; tries++) {
                append.setArray(1, db.createArrayOf("text", numbers.keySet().toArray()));
                append.setArray(2, db.createArrayOf("int8", numbers.values().toArray()));
                append.setString(3, id);
                append.setBytes(4, text.getBytes(UTF_8));
                List<String> taken = new ArrayList<>();
                for (ResultSet row = append.executeQuery(); row.next();) {
                    String room = row.getString("room");
                    switch (row.getString("outcome")) {
                        case "stored", "duplicate" -> {
                            stored.put(room, row.getLong("stored_seq"));
                            numbers.remove(room);
                        }
                        case "conflict" -> throw new IllegalArgumentException("another message has the ID " + id);
                        case "taken" -> taken.add(room);
                        default -> { } // The next try has the same number.
                    }
                }
                if (numbers.isEmpty()) {
                    return rooms.stream().map(stored::get).toList();
                }
                Thread.sleep(TICK_MILLIS);
                space.allocMany(taken).forEach(result -> numbers.put(result.key(), result.get().first()));
            }
        }
        throw new IllegalStateException(numbers.size() + " rooms are blocked");
    }

    /** Stores messages in order. After an exception, call it again with the same messages, in any grouping. */
    static List<Long> sendBatch(Connection db, Space space, String room, List<String> ids, List<byte[]> bodies)
            throws Exception {
        try (PreparedStatement append = prepare(db, "msglog_append_batch")) {
            append.setArray(1, db.createArrayOf("text", Collections.nCopies(ids.size(), room).toArray()));
            append.setArray(3, db.createArrayOf("text", ids.toArray()));
            append.setArray(4, db.createArrayOf("bytea", bodies.toArray(new byte[0][])));
            long first = 0;
            for (int tries = 0; tries < 1000; tries++) {
                if (first == 0) { // A message's ID must not be the request ID of a range.
                    first = space.alloc(room, ids.size(), null).first();
                }
                append.setArray(2, db.createArrayOf("int8", LongStream.range(first, first + ids.size()).boxed().toArray()));
                List<String> outcomes = new ArrayList<>();
                List<Long> numbers = new ArrayList<>();
                for (ResultSet row = append.executeQuery(); row.next();) {
                    outcomes.add(row.getString("outcome"));
                    numbers.add(row.getLong("stored_seq"));
                }
                if (outcomes.contains("taken")) {
                    first = 0;
                } else if (outcomes.contains("wait")) {
                    Thread.sleep(TICK_MILLIS);
                } else if (outcomes.contains("conflict")) {
                    throw new IllegalArgumentException("another message has the ID " + ids.get(outcomes.indexOf("conflict")));
                } else {
                    return numbers;
                }
            }
        }
        throw new IllegalStateException(room + " is blocked");
    }

    static void load(Connection db, Space space, String room, Scanner input) throws Exception {
        while (input.hasNext()) {
            List<String> ids = new ArrayList<>();
            List<byte[]> bodies = new ArrayList<>();
            while (ids.size() < BATCH && input.hasNext()) {
                ids.add(input.next());
                bodies.add(input.nextLine().strip().getBytes(UTF_8));
            }
            sendBatch(db, space, room, ids, bodies).forEach(System.out::println);
        }
    }

    /** A number that the watch reported, before its message was stored. */
    static final class Report {
        final String room;
        final long number;
        final long nanos = System.nanoTime();
        /** The pause is in ticks. It is a power of two, so rooms that wait share their queries. */
        int pause = 1;
        /** The room is not read until the report has this age. */
        Duration readAfter = Duration.ZERO;
        /** This is set once seqsvr has said that the absent numbers are not all in gaps. */
        boolean mayVoid;

        Report(String room, long number) {
            this.room = room;
            this.number = number;
        }

        boolean isDue(long tick) {
            return tick % pause == 0 && System.nanoTime() - nanos >= readAfter.toNanos();
        }
    }

    /** The gateway's loop. As devices come and go, change the cursors, and call the watch's add and remove. */
    static void follow(Connection db, Space space, List<String> rooms) throws Exception {
        Map<String, Long> cursors = new HashMap<>();
        rooms.forEach(room -> cursors.put(room, 0L));
        Map<String, Report> behind = new HashMap<>();
        Watch watch = space.watch(rooms);
        for (long tick = 0;; tick++) {
            Optional<Result<Long>> update = watch.poll(behind.isEmpty() ? Duration.ofHours(1) : Duration.ZERO);
            for (; update.isPresent(); update = watch.poll(Duration.ZERO)) {
                String room = update.get().key();
                try {
                    long number = update.get().get();
                    if (number > cursors.get(room)) {
                        behind.put(room, new Report(room, number));
                    }
                } catch (SeqsvrException e) { // The other rooms go on.
                    System.err.println(room + " " + e.getMessage());
                }
            }
            long now = tick;
            List<Report> due = behind.values().stream().filter(report -> report.isDue(now)).toList();
            for (int first = 0; first < due.size(); first += ROOMS_PER_QUERY) {
                push(db, space, due.subList(first, Math.min(first + ROOMS_PER_QUERY, due.size())), cursors, behind);
            }
            Thread.sleep(TICK_MILLIS);
        }
    }

    static void push(Connection db, Space space, List<Report> due, Map<String, Long> cursors, Map<String, Report> behind)
            throws Exception {
        long began = System.nanoTime();
        Map<String, Long> empty = new HashMap<>();
        try (PreparedStatement read = prepare(db, "msglog_follow_many")) {
            read.setArray(1, db.createArrayOf("text", due.stream().map(r -> r.room).toArray()));
            read.setArray(2, db.createArrayOf("int8", due.stream().map(r -> cursors.get(r.room)).toArray()));
            read.setArray(3, db.createArrayOf("int8", due.stream().map(r -> r.number).toArray()));
            read.setArray(4, db.createArrayOf("float8",
                    due.stream().map(r -> r.mayVoid ? (began - r.nanos) / 1e6 : null).toArray()));
            for (ResultSet row = read.executeQuery(); row.next();) {
                String room = row.getString("room");
                long cursor = row.getLong("next_cursor");
                boolean hasMessage = row.getObject("seq") != null;
                if (hasMessage) { // A real gateway queues it for the device, and drops a device that is too slow.
                    byte[] body = row.getBytes("body");
                    System.out.println(room + " " + row.getLong("seq") + " " + (body == null ? "" : new String(body, UTF_8)));
                }
                boolean moved = cursors.put(room, cursor) != cursor;
                Report report = behind.get(room);
                if (report == null || cursor >= report.number) {
                    behind.remove(room);
                    continue;
                }
                boolean waiting = row.getBoolean("waiting");
                report.pause = waiting && !hasMessage ? Math.min(2 * report.pause, 16) : 1;
                if (moved) {
                    report.mayVoid = false;
                } else if (!hasMessage && !waiting) {
                    empty.put(room, cursor);
                }
            }
            for (SQLWarning warning = read.getWarnings(); warning != null; warning = warning.getNextWarning()) {
                System.err.println(warning.getMessage()); // It names a room that is stuck.
            }
        }
        if (!empty.isEmpty()) {
            askAboutGaps(space, empty, behind, began);
        }
    }

    /** A lost machine leaves a gap in every idle inbox. It needs no voids until a message follows it. */
    static void askAboutGaps(Space space, Map<String, Long> cursors, Map<String, Report> behind, long readBegan) {
        for (Result<Difference> result : space.diffMany(cursors)) {
            Report report = behind.get(result.key());
            Difference difference = result.value();
            if (difference == null || difference.inGaps().isEmpty()) {
                report.pause = 16;
            } else if (difference.inGaps().getAsLong() < difference.missing()) {
                report.mayVoid = true;
            } else {
                GAP_READS.stream().filter(after -> after.toNanos() > readBegan - report.nanos).findFirst()
                        .ifPresentOrElse(after -> report.readAfter = after, () -> behind.remove(report.room));
            }
        }
    }

    public static void main(String[] args) throws Exception {
        if (args.length < 3 || !args[0].matches(args.length == 3 ? "send|follow|load" : "send|follow")) {
            System.err.println("usage: Chat.java send|follow SPACE ROOM..., or Chat.java load SPACE ROOM");
            System.exit(1);
        }
        if (SCHEMA.isEmpty()) {
            System.err.println("set MSGLOG_SCHEMA to a schema that only " + args[1]
                    + " uses; to keep an earlier default table, set it to public");
            System.exit(1);
        }
        List<String> rooms = List.of(args).subList(2, args.length);
        Properties settings = new Properties();
        settings.setProperty("prepareThreshold", "0"); // PgBouncer may not support prepared statements.
        try (Connection db = DriverManager.getConnection(System.getenv("JDBC_URL"), settings);
                SeqsvrClient client = SeqsvrClient.create()) { // reads the SEQ_* variables
            Space space = client.space(args[1]);
            if (args[0].equals("follow")) {
                follow(db, space, rooms);
            }
            Scanner input = new Scanner(System.in, UTF_8);
            if (args[0].equals("load")) {
                load(db, space, args[2], input);
                return;
            }
            while (input.hasNext()) {
                List<Long> numbers = send(db, space, rooms, input.next(), input.nextLine().strip());
                System.out.println(String.join(" ", numbers.stream().map(String::valueOf).toList()));
            }
        }
    }
}
