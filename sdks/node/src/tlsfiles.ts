import { readFileSync, statSync } from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";
import { invalid } from "./check.js";

export interface TlsPaths {
  ca: string | undefined;
  cert: string | undefined;
  key: string | undefined;
}

/** Holds the client's certificates, and rereads them when their files change. */
export class TlsFiles {
  #version = "";
  #context: SecureContext | undefined;

  constructor(private readonly paths: TlsPaths) {
    if (!paths.cert !== !paths.key) throw invalid("a client certificate needs both certFile and keyFile");
    try {
      if (paths.ca || paths.cert) this.#load();
    } catch (error) {
      throw invalid(`cannot load the TLS files: ${(error as Error).message}`);
    }
  }

  /** Returns the context for a new connection, or undefined if no file is configured. */
  context(): SecureContext | undefined {
    try {
      if (this.#context) this.#load();
    } catch {
      // A rotation may have replaced only some of the files so far. The next connection tries again.
    }
    return this.#context;
  }

  #load(): void {
    const paths = [this.paths.ca, this.paths.cert, this.paths.key];
    const stats = paths.map((path) => (path ? statSync(path) : undefined));
    const version = stats.map((stat) => `${stat?.ino} ${stat?.mtimeMs} ${stat?.size}`).join();
    if (version === this.#version) return;
    const [ca, cert, key] = paths.map((path) => (path ? readFileSync(path) : undefined));
    if (ca && !ca.includes("-----END CERTIFICATE-----")) throw new Error(`${this.paths.ca} has no PEM certificate`);
    this.#context = createSecureContext({ ca, cert, key });
    this.#version = version;
  }
}
