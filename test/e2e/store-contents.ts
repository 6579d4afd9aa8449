import { join } from "node:path";
import { LmdbStore } from "../../src/core/store/index.ts";
import { hostSchema } from "../../src/migrations/index.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../../src/network/cnm/index.ts";

export interface StoreContents {
  readonly networks: readonly NetworkRecord[];
  readonly endpoints: readonly EndpointRecord[];
  readonly sandboxes: readonly SandboxRecord[];
  /** All IPAM leases. The key includes the leased address. */
  readonly leases: readonly { readonly key: string; readonly owner: string }[];
  /** All remaining keys. */
  readonly others: readonly string[];
}

/** Reads the store under `root`. No controller may have it open. */
export async function readStore(root: string): Promise<StoreContents> {
  await using store = await LmdbStore.open({ path: join(root, "store"), schema: hostSchema });
  const below = <T>(dir: string) => [...store.range(dir)].map(({ value }) => value as T); // from src/network/cnm
  const leases = [...store.range("ipam/")].map(({ key, value }) => ({
    key,
    owner: (value as { readonly owner: string }).owner, // see src/network/ipam/ledger.ts
  }));
  const known = ["networks/", "endpoints/", "sandboxes/", "ipam/"];
  const keys = [...store.range("")].map(({ key }) => key);
  return {
    networks: below<NetworkRecord>("networks/"),
    endpoints: below<EndpointRecord>("endpoints/"),
    sandboxes: below<SandboxRecord>("sandboxes/"),
    leases,
    others: keys.filter((key) => !known.some((dir) => key.startsWith(dir))),
  };
}

/** Finds leases without an owner and endpoint addresses without a lease. */
export function strayAddresses({ networks, endpoints, leases }: StoreContents): readonly string[] {
  const owners = new Set<string>([...networks, ...endpoints].map(({ id }) => id));
  const unowned = leases.filter(({ owner }) => !owners.has(owner)).map(({ key }) => `${key} is nobody's`);
  const leased = new Set(leases.map(({ key, owner }) => `${owner} ${key.slice(key.lastIndexOf("/") + 1)}`));
  const unleased = endpoints.flatMap(({ id, name, addresses }) =>
    addresses
      .map(({ address }) => address.replace(/\/.*/, ""))
      .filter((address) => !leased.has(`${id} ${address}`))
      .map((address) => `${address} of ${name} is not allocated`),
  );
  return [...unowned, ...unleased];
}
