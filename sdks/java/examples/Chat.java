import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.seqsvr.Result;
import io.github.seqsvr.SeqsvrClient;
import io.github.seqsvr.Space;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.util.List;
import java.util.Scanner;

/**
 * A chat room on PostgreSQL, whose readers miss no message. docs/use/message-log-sql.md shows how to run it.
 *
 * <pre>
 * Chat.java send SPACE ROOM    stores each line "ID TEXT" of its input, and prints its number
 * Chat.java follow SPACE ROOM  prints the room's messages
 * </pre>
 */
public class Chat {
    private static final int PAUSE_MILLIS = 50;

    /** After an exception, call it again with the same ID. */
    static long send(Connection db, Space space, String room, String id, String text) throws Exception {
        try (PreparedStatement append = db.prepareStatement("SELECT * FROM msglog_append(?, ?, ?, ?)")) {
            append.setString(1, room);
            append.setLong(2, space.alloc(room, id).first());
            append.setString(3, id);
            append.setBytes(4, text.getBytes(UTF_8));
            for (int tries = 0; tries < 1000; tries++) {
                ResultSet result = append.executeQuery();
                result.next();
                switch (result.getString("outcome")) {
                    case "stored", "duplicate" -> {
                        return result.getLong("stored_seq");
                    }
                    case "conflict" -> throw new IllegalArgumentException("another message has the ID " + id);
                    case "taken" -> append.setLong(2, space.alloc(room).first());
                    default -> Thread.sleep(PAUSE_MILLIS);
                }
            }
            throw new IllegalStateException(room + " is blocked");
        }
    }

    static void follow(Connection db, Space space, String room) throws Exception {
        long cursor = 0;
        for (Result<Long> update : space.watch(List.of(room))) {
            cursor = printThrough(db, room, cursor, update.get());
        }
    }

    /** A number is reported before its message is stored, so this reads until the cursor reaches it. */
    static long printThrough(Connection db, String room, long after, long issued) throws Exception {
        long cursor = after;
        long reported = System.nanoTime();
        try (PreparedStatement read = db.prepareStatement("SELECT * FROM msglog_follow(?, ?, ?, ?)")) {
            while (cursor < issued) {
                read.setString(1, room);
                read.setLong(2, cursor);
                read.setLong(3, issued);
                read.setLong(4, (System.nanoTime() - reported) / 1_000_000);
                ResultSet page = read.executeQuery();
                while (page.next()) {
                    if (page.getObject("seq") == null) {
                        Thread.sleep(PAUSE_MILLIS);
                    } else {
                        byte[] body = page.getBytes("body");
                        System.out.println(page.getLong("seq") + " " + (body == null ? "" : new String(body, UTF_8)));
                    }
                    cursor = page.getLong("next_cursor");
                }
            }
        }
        return cursor;
    }

    public static void main(String[] args) throws Exception {
        if (args.length != 3 || !args[0].matches("send|follow")) {
            System.err.println("usage: Chat.java send|follow SPACE ROOM");
            System.exit(1);
        }
        try (Connection db = DriverManager.getConnection(System.getenv("JDBC_URL"));
                SeqsvrClient client = SeqsvrClient.create()) { // reads the SEQ_* variables
            if (args[0].equals("follow")) {
                follow(db, client.space(args[1]), args[2]);
            }
            Scanner input = new Scanner(System.in, UTF_8);
            while (input.hasNext()) {
                System.out.println(send(db, client.space(args[1]), args[2], input.next(), input.nextLine().strip()));
            }
        }
    }
}
