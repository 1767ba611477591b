import { Addresses } from "./addresses.js";

/** Where a node listens, and what the client's connections have shown about the way there. */
export class Endpoint {
  readonly secure: boolean;
  readonly hostname: string;
  readonly port: number;
  /** HOST:PORT, even if the port is the scheme's default. */
  readonly name: string;
  /** The value of the Host header. */
  readonly host: string;
  /** The path under which a proxy serves the API. */
  readonly prefix: string;
  readonly addresses = new Addresses();
  /** The IP address that the latest connection went to. */
  connectedTo: string | undefined;
  /** The fewest milliseconds that a lookup and a TCP handshake have taken together. */
  connectTime: number | undefined;

  constructor(url: URL) {
    this.secure = url.protocol === "https:";
    this.hostname = url.hostname.replace(/^\[|\]$/g, ""); // An IPv6 address has brackets only in a URL.
    this.port = Number(url.port || (this.secure ? 443 : 80));
    this.name = `${url.hostname}:${this.port}`;
    this.host = url.host;
    this.prefix = url.pathname.replace(/\/+$/, "");
  }
}
