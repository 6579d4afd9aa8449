import type { TestNetns } from "../support/netns-fixture.ts";

/** Returns the namespace's neighbor entries for `addresses`, as `address on link at mac`. */
export function neighborsOf(where: TestNetns, addresses: readonly string[]): readonly string[] {
  const found = JSON.parse(where.exec("ip", "-json", "neighbor")) as readonly {
    readonly dst: string;
    readonly dev: string;
    readonly lladdr?: string;
  }[]; // ip -json
  return found
    .filter(({ dst }) => addresses.includes(dst))
    .map(({ dst, dev, lladdr }) => `${dst} on ${dev} at ${lladdr ?? "no address"}`)
    .sort();
}
