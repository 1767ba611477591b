// Resolves the names that discovery needs. `dns.lookup` is unfit for that: a process runs only two such
// lookups at a time, none can be cancelled, and even `process.exit` waits for them.
import dns, { type LookupAddress } from "node:dns";
import { readFileSync } from "node:fs";
import { isIP } from "node:net";

const hostsFile =
  process.platform === "win32" ? `${process.env.SystemRoot}\\System32\\drivers\\etc\\hosts` : "/etc/hosts";

/** Looks in the hosts file, and then asks DNS. Returns no address if neither has one, or if the signal aborts. */
export async function resolve(name: string, signal: AbortSignal): Promise<LookupAddress[]> {
  const listed = addressesIn(read(hostsFile), name);
  if (listed.length > 0) return listed.map(withFamily);
  if (name === "localhost") return ["127.0.0.1", "::1"].map(withFamily);
  // The short timeout lets a second DNS server answer before the attempt ends.
  const resolver = new dns.promises.Resolver({ timeout: 250, tries: 5 });
  signal.addEventListener("abort", () => resolver.cancel());
  for (const candidate of candidates(read("/etc/resolv.conf"), name)) {
    if (signal.aborted) break;
    const answers = await Promise.allSettled([resolver.resolve4(candidate), resolver.resolve6(candidate)]);
    const found = answers.flatMap((answer) => (answer.status === "fulfilled" ? answer.value : []));
    if (found.length > 0) return found.map(withFamily);
  }
  return [];
}

/** Returns the addresses of a name in the text of a hosts file. */
export function addressesIn(hosts: string, name: string): string[] {
  const lines = hosts.toLowerCase().split("\n");
  return lines.flatMap((line) => {
    if (!line.includes(name)) return [];
    const [address = "", ...names] = line.replace(/#.*/, "").trim().split(/\s+/);
    return names.includes(name) && isIP(address) ? [address] : [];
  });
}

/** Applies the search list in the text of resolv.conf, as the system does and `dns.Resolver` does not. */
export function candidates(configuration: string, name: string): string[] {
  if (name.endsWith(".")) return [name];
  const list = [...configuration.matchAll(/^(?:search|domain)[ \t]+([^#;\n]*)/gm)].at(-1)?.[1] ?? "";
  const domains = list.split(/\s+/).filter((domain) => domain !== "" && domain !== ".");
  const searched = domains.map((domain) => `${name}.${domain}`);
  const ndots = Number(/^options\b.*\bndots:(\d+)/m.exec(configuration)?.[1] ?? 1);
  return name.split(".").length > ndots ? [name, ...searched] : [...searched, name];
}

function withFamily(address: string): LookupAddress {
  return { address, family: isIP(address) };
}

function read(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}
