package io.github.seqsvr;

import java.io.IOException;
import java.security.cert.CertPathBuilderException;
import java.security.cert.CertPathValidatorException;
import javax.net.ssl.SSLException;

/** Why an attempt failed, for the whole request or for one key. */
final class Failure extends Exception {
    private static final long serialVersionUID = 1;

    final String kind;
    /** The HTTP status, or 0 if no usable reply came. */
    final int status;
    /** Whether the attempt may have taken effect. */
    final boolean uncertain;
    /** Whether the node asks the client to send less. */
    final boolean overloaded;
    /** Whether the node reports that the key's Set is down. */
    final boolean setDown;
    /** Whether a whole wait has passed without a sign of life. */
    final boolean timedOut;

    Failure(String kind, String message, int status, boolean uncertain) {
        this(kind, message, status, uncertain, false, false, false);
    }

    private Failure(String kind, String message, int status, boolean uncertain, boolean overloaded, boolean setDown,
            boolean timedOut) {
        super(message, null, false, false);
        this.kind = kind;
        this.status = status;
        this.uncertain = uncertain;
        this.overloaded = overloaded;
        this.setDown = setDown;
        this.timedOut = timedOut;
    }

    /** Tells whether no node of this cluster has answered. */
    boolean silent() {
        return status == 0 || status == 421;
    }

    static Failure of(Json problem) {
        String remedy = problem.has("remedy") && !problem.text("remedy").isEmpty() ? " (" + problem.text("remedy") + ")" : "";
        int status = (int) problem.number("status");
        return new Failure(problem.text("kind"), problem.text("detail") + remedy, status,
                problem.flag("may_have_allocated"), problem.flag("overloaded"), problem.has("set_down"), false);
    }

    /** Reads an error reply. A body that is not seqsvr's stays out of the message, as it may echo the token. */
    static Failure ofReply(int status, String body) {
        try {
            return of(Json.parse(body));
        } catch (RuntimeException _) {
            String kind = status == 401 || status == 403 ? "unauthorized" : "unexpected_reply";
            String remedy = status == 400 ? "use https:// if the node has TLS" : "check the URL";
            return new Failure(kind, "HTTP status " + status + " without a seqsvr error: " + remedy, status, status >= 500);
        }
    }

    /** Adds the likely cause to a connection's error. */
    static Failure ofConnection(IOException error, boolean sent, boolean answered) {
        String message = error.toString();
        if (isUntrusted(error)) {
            message += ": set caFile or SEQ_CA to the cluster's CA certificate";
        } else if (sent && !answered && !(error instanceof SSLException)) {
            message = "no HTTP reply (" + message + "): check that the URL names the node's HTTP port";
        }
        return new Failure("unavailable", message, 0, sent);
    }

    private static boolean isUntrusted(Throwable error) {
        if (error instanceof CertPathBuilderException || error instanceof CertPathValidatorException) {
            return true;
        }
        return error.getCause() != null && isUntrusted(error.getCause());
    }

    static Failure silence(int millis, boolean sent) {
        return new Failure("unavailable", "no reply within " + millis + " ms", 0, sent, false, false, true);
    }

    static Failure malformed() {
        return new Failure("unavailable", "the reply is malformed", 0, true);
    }

    boolean retryable() {
        return status >= 500 || status == 0 || status == 408 || status == 421 || status == 429;
    }

    RefusedException refusal() {
        return new RefusedException(kind, getMessage());
    }
}
