// Node.js loads the CommonJS build for `import` too, so both kinds of module share one copy of each
// class, and instanceof works across them. Bundlers take the ESM build, because an ESM bundle cannot
// `require` the modules of Node.js.
export { Client } from "./client.js";
export { RefusedError, SeqsvrError, UnavailableError } from "./errors.js";
export { FakeClient } from "./fake.js";
export { Space } from "./space.js";
export { Watch } from "./watch.js";
export type * from "./types.js";
