// The fake's ID generators. The IDs have their real formats, so that a test which rounds or sorts
// them behaves as in production. The fake is worker 0 and node 0.
import { randomUUID } from "node:crypto";
import { invalid, maxNumber } from "./check.js";
import type { IdKind, ParsedId } from "./types.js";

const maxCount = 10_000;
const snowflakeEpoch = 1288834974657n;
const slotOffset = 621355968000000000n;
const slotZone = 8n * 60n * 60n;

/** The body of a request for IDs. */
export interface IdRequest {
  count: number;
  name?: string;
  space?: string;
  time?: Date;
  conversation?: string;
  above?: string;
}

export class FakeIds {
  readonly #last = new Map<string, bigint>();

  generate(kind: IdKind, request: IdRequest): string[] {
    const above = BigInt(request.above ?? 0);
    if (request.count > maxCount) throw invalid(`count is ${request.count}: want 1 to ${maxCount}`);
    if (above > 0n && kind !== "segment") throw invalid("only segments can start above a number");
    if (above > 2n ** 62n) throw invalid("above is too large: want at most 2^62");
    return Array.from({ length: request.count }, () => this.#one(kind, request, above));
  }

  #one(kind: IdKind, request: IdRequest, above: bigint): string {
    const now = BigInt(Date.now());
    const next = (least: bigint, part = 0n) => {
      const name = JSON.stringify([kind, request.space || "conv", request.name || "default", String(part)]);
      const following = (this.#last.get(name) ?? -1n) + 1n;
      const value = following > least ? following : least;
      this.#last.set(name, value);
      return value;
    };
    switch (kind) {
      case "snowflake":
        return String(next((now - snowflakeEpoch) << 22n));
      case "segment":
        return String(next(above + 1n));
      case "timeslot": {
        const second = BigInt(request.time?.valueOf() ?? now) / 1000n + slotZone;
        return String(slotOffset + second * 10_000_000n + next(0n, second) * 200n);
      }
      case "session": {
        const bits = (next(now << 12n) << 26n) | conversationNumber(request.conversation ?? "");
        const digits = bits.toString(32).toUpperCase().padStart(16, "0");
        return digits.replace(/.{4}\B/g, "$&-");
      }
      case "uuid4":
        return randomUUID();
      case "uuid7": {
        const hex = next(now << 12n).toString(16);
        return hex.padStart(15, "0").replace(/(.{8})(.{4})/, "$1-$2-7") + randomUUID().slice(18);
      }
      default:
        throw invalid("there is no such kind of ID");
    }
  }
}

export function parseId(kind: IdKind, id: string): ParsedId {
  const fields = fieldsOf(kind, id);
  if (!fields) throw invalid(`${JSON.stringify(id)} is not an ID of the kind ${kind}`);
  return { kind, id, ...fields };
}

function fieldsOf(kind: IdKind, id: string): Partial<ParsedId> | undefined {
  const number = /^\d+$/.test(id) && BigInt(id) <= maxNumber ? BigInt(id) : -1n;
  const uuidVersion = /^[\da-f]{8}-[\da-f]{4}-(\d)[\da-f]{3}-[\da-f]{4}-[\da-f]{12}$/i.exec(id)?.[1];
  const field = (value: bigint, shift: bigint, width: number) => Number(BigInt.asUintN(width, value >> shift));
  if (kind === "snowflake" && number >= 0n) {
    const time = new Date(Number((number >> 22n) + snowflakeEpoch));
    return { time, worker: field(number, 12n, 10), sequence: field(number, 0n, 12) };
  }
  if (kind === "timeslot" && number >= slotOffset && number % 200n === 0n) {
    const time = new Date(Number((number - slotOffset) / 10_000_000n - slotZone) * 1000);
    return { time, node: Number((number / 1_000_000n) % 10n), sequence: Number(number % 1_000_000n) / 200 };
  }
  if (kind === "session" && /^[\dA-V]{4}(-[\dA-V]{4}){3}$/.test(id)) {
    const bits = id.split("-").reduce((high, group) => (high << 20n) | BigInt(parseInt(group, 32)), 0n);
    return {
      time: new Date(field(bits, 38n, 42)),
      worker: field(bits, 34n, 4),
      sequence: field(bits, 26n, 8),
      conversationType: field(bits, 22n, 4),
      conversation: field(bits, 0n, 22),
    };
  }
  if (kind === "uuid7" && uuidVersion === "7")
    return { time: new Date(parseInt(id.slice(0, 8) + id.slice(9, 13), 16)) };
  return (kind === "segment" && number > 0n) || (kind === "uuid4" && uuidVersion === "4") ? {} : undefined;
}

/** Hashes a conversation's name to 22 bits with FNV-1a, as the nodes do. */
function conversationNumber(name: string): bigint {
  const hash = Buffer.from(name).reduce((h, byte) => Math.imul(h ^ byte, 0x01000193), 0x811c9dc5);
  return BigInt((hash ^ (hash >>> 22)) & 0x3fffff);
}
