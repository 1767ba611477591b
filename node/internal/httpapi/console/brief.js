// @ts-check
// Short texts for a large cluster. They follow the rules of the Go package internal/brief.

// few is the largest number of Sets or problems that a text spells out one by one.
export const few = 5;

/**
 * Joins items with commas. Of more than a few, it shows the first ones and counts the rest.
 * @param {string[]} items
 * @returns {string}
 */
export const briefList = items => items.length > few ? `${items.slice(0, 3).join(", ")}, and ${items.length - 3} more` : items.join(", ");

/**
 * Orders names so that s2 comes before s10. Intl.Collator would block the page while it loads its locale data.
 * @param {string} x
 * @param {string} y
 * @returns {number}
 */
export function compareNames(x, y) {
  const [paddedX, paddedY] = [x, y].map(name => name.replace(/\d+/g, digits => digits.padStart(64, "0")));
  return Number(paddedX > paddedY) - Number(paddedX < paddedY);
}

/**
 * Prints ranges of the form SPACE:LO-HI as seqctl does. Ranges of uids keep that form, in which HI is exclusive. Hash
 * ranges, which their large bounds give away, are summed up as a share of their space.
 * @param {string[]} ranges
 * @returns {string}
 */
export function describeRanges(ranges) {
  const readableMax = 2n ** 53n, denseEnd = 2n ** 32n, end = 2n ** 64n, shares = new Map();
  /** @type {string[]} */
  const parts = [];
  for (const text of ranges) {
    const [, space, loText = "0", hiText = "0"] = text.match(/^(.+):(\d+)-(\d+)$/) ?? [];
    const lo = BigInt(loText), hi = BigInt(hiText), startsAtUID = lo > 0n && lo < readableMax;
    if (hi <= readableMax) parts.push(text);
    else if (startsAtUID && hi === end) parts.push(`${space}:${lo}-`);
    else if (hi - lo === end) parts.push(`all of ${space}`);
    else {
      if (startsAtUID && lo < denseEnd) parts.push(`${space}:${lo}-${denseEnd}`);     // It goes on into the hashes of larger uids.
      shares.set(space, (shares.get(space) ?? 0) + Number(hi - lo) / Number(end));
    }
  }
  for (const [space, share] of shares) {
    const percent = Math.round(100 * share);
    parts.push(`${percent === 0 ? "under 1" : percent === 100 ? "over 99" : percent}% of ${space}`);
  }
  return parts.join(", ");
}
