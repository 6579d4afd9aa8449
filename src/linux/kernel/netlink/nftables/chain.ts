import { compact } from "../../../../core/index.ts";
import { attribute, attributeList, attributes, nested } from "../attributes.ts";
import { NLM_F_CREATE } from "../message.ts";
import { type Codec, text, u32be } from "../wire.ts";
import type { Change } from "./commit.ts";
import { describe, request, type TableFamily, type TableName } from "./protocol.ts";

const inet = { prerouting: 0, input: 1, forward: 2, output: 3, postrouting: 4, ingress: 5 } as const;
const arp = { input: 0, output: 1, forward: 2 } as const;
const netdev = { ingress: 0, egress: 1 } as const;

/** Hook numbers by family: NF_INET_*, NF_BR_*, NF_ARP_* and NF_NETDEV_*. */
const hooks: Readonly<Record<TableFamily, Readonly<Record<string, number>>>> = {
  inet,
  ip: inet,
  ip6: inet,
  bridge: inet,
  arp,
  netdev,
};

/** Point in the kernel's packet path at which a chain runs. */
export type HookName = keyof typeof inet | keyof typeof arp | keyof typeof netdev;

/** nft's named hook priorities. The bridge family uses different values. */
export const priorities = {
  raw: -300,
  mangle: -150,
  dstnat: -100,
  filter: 0,
  srcnat: 100,
} as const;

/** Attaches a chain to a netfilter hook, making it a base chain that receives packets directly. */
export interface ChainHook {
  readonly type: "filter" | "nat" | "route";
  readonly hook: HookName;
  /** Chains at the same hook run in ascending order of priority; see {@link priorities}. */
  readonly priority: number;
  /** Verdict for packets that reach the end of the chain. */
  readonly policy: "accept" | "drop";
  /** Interface names. Only valid for the ingress and egress hooks. */
  readonly devices?: readonly string[];
}

/** Signed big-endian 32-bit integer, used for priorities. */
const i32be: Codec<number> = {
  write: (writer, value) => u32be.write(writer, value >>> 0),
  read: (bytes) => u32be.read(bytes) | 0,
};

/** Codec for the NFTA_HOOK_* attributes. Hook numbers aren't decoded, as they depend on the family. */
const hookAttributes = attributes({
  number: attribute(1, u32be),
  priority: attribute(2, i32be),
  device: attribute(3, text),
  devices: nested(4, attributeList(1, text, { nested: false })),
});

/** Converts a hook to its wire attributes. Throws RangeError if the family doesn't support the hook. */
function hookToWire(family: TableFamily, hook: ChainHook) {
  const number = hooks[family][hook.hook];
  if (number === undefined) throw new RangeError(`family ${family} has no hook ${hook.hook}`);
  const [device, ...more] = hook.devices ?? [];
  const several = more.length > 0;
  return {
    number,
    priority: hook.priority,
    device: several ? undefined : device,
    devices: several ? hook.devices : undefined,
  };
}

type HookWire = typeof hookAttributes extends Codec<infer T> ? T : never;

/** Decodes a chain's hook, priority and devices. Throws RangeError if the family has no such hook. */
function hookFromWire(family: TableFamily, wire: HookWire): Pick<ChainHook, "hook" | "priority" | "devices"> {
  const found = Object.entries(hooks[family]).find(([, number]) => number === wire.number);
  if (found === undefined) throw new RangeError(`family ${family} has no hook number ${wire.number}`);
  // For a single device, the kernel fills in both attributes.
  const devices = wire.devices ?? (wire.device === undefined ? undefined : [wire.device]);
  // The keys in `hooks` are HookNames.
  return compact({ hook: found[0] as HookName, priority: wire.priority ?? 0, devices });
}

export interface ChainName extends TableName {
  readonly chain: string;
}

/** A chain's properties, without its rules. */
export interface Chain extends ChainName {
  /** Absent for regular chains, which are only reachable through a jump. */
  readonly hook?: ChainHook;
}

/** NF_DROP and NF_ACCEPT. */
const policies = { drop: 0, accept: 1 } as const;

/** Codec for the NFTA_CHAIN_* attributes. */
export const chainAttributes = attributes({
  table: attribute(1, text),
  name: attribute(3, text),
  hook: nested(4, hookAttributes),
  policy: attribute(5, u32be),
  type: attribute(7, text),
});

type Wire = typeof chainAttributes extends Codec<infer T> ? T : never;

/** Decodes a {@link Chain} from message attributes. Throws RangeError for an unknown hook or type. */
export function chainFromWire(family: TableFamily, wire: Wire): Chain {
  return {
    family,
    table: wire.table ?? "",
    chain: wire.name ?? "",
    ...compact({ hook: hookOf(family, wire) }),
  };
}

function hookOf(family: TableFamily, wire: Wire): ChainHook | undefined {
  if (wire.hook === undefined) return undefined;
  const { type = "filter" } = wire;
  if (type !== "filter" && type !== "nat" && type !== "route")
    throw new RangeError(`unknown chain type ${type}`);
  const policy = wire.policy === policies.drop ? "drop" : "accept";
  return { type, ...hookFromWire(family, wire.hook), policy };
}

const describeChain = (name: ChainName) => describe("chain", name, name.chain);

/** Builds a change that creates a chain. Throws RangeError if the family doesn't support the hook. */
export function addChain(chain: Chain): readonly Change[] {
  const { hook } = chain;
  return [
    request({
      call: "NFT_MSG_NEWCHAIN",
      family: chain.family,
      flags: NLM_F_CREATE,
      object: describeChain(chain),
      codec: chainAttributes,
      value: {
        table: chain.table,
        name: chain.chain,
        hook: hook && hookToWire(chain.family, hook),
        policy: hook && policies[hook.policy],
        type: hook?.type,
      },
    }),
  ];
}

/** Builds a change that deletes a chain and its rules. Fails with EBUSY if anything still jumps to it. */
export function deleteChain(name: ChainName): readonly Change[] {
  return [
    request({
      call: "NFT_MSG_DELCHAIN",
      family: name.family,
      object: describeChain(name),
      codec: chainAttributes,
      value: { table: name.table, name: name.chain },
    }),
  ];
}
