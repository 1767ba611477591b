/** The client of seqsvr, a service for per-key sequence numbers. */
module io.github.seqsvr {
    exports io.github.seqsvr;
}
