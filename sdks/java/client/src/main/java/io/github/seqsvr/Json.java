package io.github.seqsvr;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * A JSON object, with enough of a codec for seqsvr's API. A library would force its version on the
 * application. Malformed text and missing fields cause a RuntimeException.
 */
record Json(Map<String, Object> fields) {
    static Json parse(String text) {
        return (Json) new Parser(text).value(0);
    }

    /** Encodes maps, lists, strings, integers and booleans. */
    static String write(Object value) {
        StringBuilder out = new StringBuilder(256);
        write(out, value);
        return out.toString();
    }

    boolean has(String name) {
        return fields.get(name) != null;
    }

    boolean flag(String name) {
        return Boolean.TRUE.equals(fields.get(name));
    }

    String text(String name) {
        return (String) required(name);
    }

    long number(String name) {
        return (Long) required(name);
    }

    Long numberOrNull(String name) {
        return (Long) fields.get(name);
    }

    Json object(String name) {
        return (Json) required(name);
    }

    <T> List<T> list(String name, Class<T> type) {
        return ((List<?>) required(name)).stream().map(type::cast).toList();
    }

    private Object required(String name) {
        Object value = fields.get(name);
        if (value == null) {
            throw new IllegalArgumentException("no field " + name);
        }
        return value;
    }

    private static void write(StringBuilder out, Object value) {
        String separator = "";
        switch (value) {
            case String text -> quote(out, text);
            case List<?> list -> {
                out.append('[');
                for (Object item : list) {
                    write(out.append(separator), item);
                    separator = ",";
                }
                out.append(']');
            }
            case Map<?, ?> map -> {
                out.append('{');
                for (Map.Entry<?, ?> field : map.entrySet()) {
                    write(out.append(separator), field.getKey());
                    write(out.append(':'), field.getValue());
                    separator = ",";
                }
                out.append('}');
            }
            case null, default -> out.append(value);
        }
    }

    private static void quote(StringBuilder out, String text) {
        out.append('"');
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            if (c == '"' || c == '\\') {
                out.append('\\').append(c);
            } else if (c < ' ') {
                out.append(String.format("\\u%04x", (int) c));
            } else {
                out.append(c);
            }
        }
        out.append('"');
    }

    private static final class Parser {
        private static final int MAX_DEPTH = 32;

        private final String text;
        private int at;

        Parser(String text) {
            this.text = text;
        }

        Object value(int depth) {
            if (depth > MAX_DEPTH) {
                throw new IllegalArgumentException("the JSON is nested too deeply");
            }
            if (skip('{')) {
                return object(depth);
            }
            if (skip('[')) {
                return array(depth);
            }
            return skip('"') ? string() : literal();
        }

        private Json object(int depth) {
            Map<String, Object> fields = new HashMap<>();
            while (!skip('}')) {
                if (!fields.isEmpty()) {
                    expect(',');
                }
                expect('"');
                String name = string();
                expect(':');
                fields.put(name, value(depth + 1));
            }
            return new Json(fields);
        }

        private List<Object> array(int depth) {
            List<Object> items = new ArrayList<>();
            while (!skip(']')) {
                if (!items.isEmpty()) {
                    expect(',');
                }
                items.add(value(depth + 1));
            }
            return items;
        }

        private String string() {
            int start = at;
            while (text.charAt(at) != '"' && text.charAt(at) != '\\') {
                at++;
            }
            if (text.charAt(at) == '"') {
                return text.substring(start, at++);
            }
            StringBuilder out = new StringBuilder().append(text, start, at);
            for (char c = text.charAt(at++); c != '"'; c = text.charAt(at++)) {
                out.append(c == '\\' ? escaped() : c);
            }
            return out.toString();
        }

        private char escaped() {
            char c = text.charAt(at++);
            if (c != 'u') {
                return "\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(c));
            }
            at += 4;
            return (char) Integer.parseInt(text, at - 4, at, 16);
        }

        private Object literal() {
            int start = at;
            while (text.charAt(at) > ' ' && ",]}".indexOf(text.charAt(at)) < 0) {
                at++;
            }
            String word = text.substring(start, at);
            if (word.equals("true") || word.equals("false")) {
                return Boolean.valueOf(word);
            }
            if (word.equals("null")) {
                return null;
            }
            try {
                return Long.valueOf(word);
            } catch (NumberFormatException _) {
                return Double.valueOf(word);
            }
        }

        /** Consumes white space, and then the character if it is next. */
        private boolean skip(char c) {
            while (text.charAt(at) <= ' ') {
                at++;
            }
            if (text.charAt(at) != c) {
                return false;
            }
            at++;
            return true;
        }

        private void expect(char c) {
            if (!skip(c)) {
                throw new IllegalArgumentException("want " + c + " at offset " + at);
            }
        }
    }
}
