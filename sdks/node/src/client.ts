import type { Backend } from "./backend.js";
import { Calls } from "./calls.js";
import { checkCount, checkNumber, checkOptions, checkText, invalid } from "./check.js";
import { Dispatcher } from "./dispatcher.js";
import { Space } from "./space.js";
import type { CallOptions, ClientOptions, IdKind, IdOptions, ParsedId } from "./types.js";

const optionNames: (keyof ClientOptions)[] = [
  "urls",
  "token",
  "caFile",
  "certFile",
  "keyFile",
  "clusterId",
  "discovery",
  "timeout",
  "attemptTimeout",
  "onCall",
];

/**
 * A client of one cluster. Share it within a process, so that concurrent calls share requests.
 * It connects on first use, and does not keep the process alive while it is idle.
 */
export class Client {
  readonly #calls: Calls;

  constructor(options?: ClientOptions);
  /** @internal */
  constructor(options: ClientOptions, backend: Backend);
  constructor(options: ClientOptions = {}, backend?: Backend) {
    checkOptions(options, optionNames);
    this.#calls = new Calls(backend ?? new Dispatcher(options), options);
  }

  /** Returns the keys of a space, such as `conv` or `uid`. */
  space(name: string): Space {
    return new Space(checkText("the space name", name), this.#calls);
  }

  /** Generates globally unique IDs. */
  newIds(kind: IdKind, options: IdOptions = {}): Promise<string[]> {
    return this.#calls.one("new_ids", "", "", options, () => {
      const { name, space, time, conversation } = options;
      if (time && Number.isNaN(time.valueOf())) throw invalid("time is an invalid Date");
      const count = checkCount(options.count ?? 1);
      const above = options.above === undefined ? undefined : String(checkNumber("above", options.above));
      return { key: pathSegment("the kind", kind), shared: { count, name, space, time, conversation, above } };
    });
  }

  /** Validates an ID and decodes its fields. */
  parseId(kind: IdKind, id: string, options: CallOptions = {}): Promise<ParsedId> {
    const prepare = () => ({ key: `${pathSegment("the kind", kind)}/${pathSegment("the ID", id)}` });
    return this.#calls.one("parse_id", "", "", options, prepare);
  }

  /** Closes the connections. Unfinished calls fail with the kind `closed`, and watches end. */
  close(): void {
    this.#calls.close();
  }
}

function pathSegment(what: string, text: string): string {
  return encodeURIComponent(checkText(what, text)).replaceAll(".", "%2E");
}
