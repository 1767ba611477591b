import type { Duplex } from "node:stream";

const maxHeadLength = 16 * 1024;

/**
 * Asks for the cluster ID on a new connection, before that carries a token. An HTTP agent cannot tie
 * two requests to one connection, so this writes to the socket itself. On failure, it destroys the socket.
 */
export function identify(socket: Duplex, host: string, clusterId: string, done: (error: Error | null) => void): void {
  let head = "";
  let failure = new Error("the connection was closed");
  const onError = (error: Error) => (failure = error);
  const onClose = () => done(failure);
  const onData = (data: Buffer) => {
    head += data.toString("latin1");
    const complete = head.endsWith("\r\n\r\n");
    if (!complete && head.length < maxHeadLength) return;
    if (!complete || /^seqsvr-cluster-id: *(\S+)/im.exec(head)?.[1] !== clusterId) {
      socket.destroy(new Error("the address does not belong to this cluster"));
      return;
    }
    socket.off("data", onData).off("error", onError).off("close", onClose);
    done(null);
  };
  socket.on("data", onData).on("error", onError).on("close", onClose);
  socket.write(`HEAD /v1/ HTTP/1.1\r\nHost: ${host}\r\n\r\n`);
}
