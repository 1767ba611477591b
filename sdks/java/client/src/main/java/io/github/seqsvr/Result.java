package io.github.seqsvr;

/** The value or the error for one key of a call or a watch. Exactly one of them is null. */
public record Result<T>(String key, T value, SeqsvrException error) {
    public boolean isOk() {
        return error == null;
    }

    /** Returns the value, or throws the error. */
    public T get() {
        if (error != null) {
            throw error;
        }
        return value;
    }
}
