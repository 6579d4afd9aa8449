import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../../src/core/store/index.ts";
import {
  hostNetns,
  identityOf,
  type Kernel,
  type KernelObject,
  LinuxKernel,
  MemoryKernel,
  type NftElementObject,
  type NftTableObject,
} from "../../../src/linux/kernel/index.ts";
import { nftables } from "../../../src/linux/kernel/netlink/index.ts";
import { NETLINK_NETFILTER } from "../../../src/linux/kernel/netlink/socket.ts";
import { type Changes, Journal, Reconciler } from "../../../src/linux/reconciler/index.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { wanted } from "./objects.ts";

const { drop, getGeneration, jump, rule } = nftables;

const sets = {
  ports: { key: ["inet_service"], data: ["ipv4_addr"] },
  ifs: { key: ["ifname"] },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

const table = (version: string): NftTableObject => ({
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "inet",
    table: "weft",
    sets,
    chains: {
      forward: {
        hook: { type: "filter", hook: "forward", priority: 0, policy: "accept" },
        rules: [
          rule("inet", [jump("user")]),
          rule("inet", [nftables.match(nftables.meta("iifname"), "==", version)]),
        ],
      },
      user: { rules: [], kept: true },
    },
  },
});
const element = (set: keyof typeof sets, value: nftables.SetElement): NftElementObject => ({
  kind: "nft-element",
  netns: hostNetns,
  family: "inet",
  table: "weft",
  set,
  type: sets[set],
  element: value,
});
const port = (number: number, to = "10.0.0.2") => element("ports", { key: [number], data: [to] });
/** An element that cannot be created, because its set does not exist. */
const impossible = (key: string): NftElementObject => ({ ...element("ifs", { key: [key] }), set: "none" });

const start = (kernel: Kernel) =>
  new Reconciler({ kernel, journal: new Journal(new MemoryStore()), handlers: [] });
const plan = (...objects: readonly KernelObject[]): Changes => new Map([["a", wanted(...objects)]]);

const elements = async (kernel: Kernel) => {
  const found = await kernel.read({ namespaces: [hostNetns], lookUp: [] });
  return found.flatMap(({ object }) => (object.kind === "nft-element" ? [identityOf(object)] : [])).sort();
};
const identities = (...objects: readonly NftElementObject[]) => objects.map(identityOf).sort();

/** Creates a table, then has a new reconciler rebuild it with some elements that can't be created. */
async function rebuildWithBadElements(kernel: Kernel): Promise<void> {
  await start(kernel).change(plan(table("first"), port(1), port(2), port(3)));
  const next = start(kernel);
  next.stage(plan(table("second"), port(1), impossible("x"), port(2), impossible("y"), port(4)));
  const { failures } = await next.sync();
  assert.deepEqual(
    failures.map(({ step }) => step.identity).sort(),
    identities(impossible("x"), impossible("y")),
  );
  assert.deepEqual(await elements(kernel), identities(port(1), port(2), port(4)));
  assert.deepEqual(
    (await next.drift()).map(({ identity }) => identity).sort(),
    identities(impossible("x"), impossible("y")),
  );
}

test("rebuilding an nftables table skips invalid set elements (in-memory kernel)", async () => {
  const kernel = new MemoryKernel();
  await rebuildWithBadElements(kernel);
});

function onLinux(work: (kernel: LinuxKernel, host: TestNetns) => Promise<void>): Promise<void> {
  return withNetns(["host"], async ({ host }) => {
    using kernel = new LinuxKernel(host.path);
    await work(kernel, host);
  });
}

test("rebuilds an nftables table atomically despite invalid set elements (Linux)", () =>
  onLinux(async (kernel, host) => {
    const socket = host.netlink(NETLINK_NETFILTER);
    const before = getGeneration(socket);
    await rebuildWithBadElements(kernel);
    // Expect one transaction to create the table and only one more to rebuild it, since a rebuild is atomic.
    assert.equal(getGeneration(socket), before + 2);
  }));

test("keeps using the old nftables table if the kernel rejects the replacement", () =>
  onLinux(async (kernel) => {
    const bad = table("bad");
    const rules = [rule("inet", [jump("nowhere")])];
    const chains = { ...bad.definition.chains, extra: { rules } };
    const invalid = { ...bad, definition: { ...bad.definition, chains } };
    await start(kernel).change(plan(table("first"), port(1)));
    const next = start(kernel);
    next.stage(plan(invalid, port(1), port(2)));
    const { failures } = await next.sync();
    assert.deepEqual(
      failures.map(({ step }) => step.identity),
      [identityOf(invalid)],
    );
    assert.deepEqual(await elements(kernel), identities(port(1), port(2)));
  }));

test("user-added nftables rules survive a rebuild of weft's table (Linux)", () =>
  onLinux(async (kernel, host) => {
    await start(kernel).change(plan(table("first"), port(1)));
    host.exec("nft", "add set inet weft mine { type ipv4_addr; }");
    host.exec("nft", "add element inet weft mine { 192.0.2.1 }");
    host.exec("nft", "add rule inet weft user ip saddr @mine drop");
    const userRules = () =>
      host.exec("nft", "list chain inet weft user") + host.exec("nft", "list set inet weft mine");
    const before = userRules();
    for (const version of ["first", "second", "second"]) {
      const next = start(kernel);
      next.stage(plan(table(version), port(1)));
      assert.deepEqual((await next.sync()).failures, []);
      assert.deepEqual(await next.drift(), []);
      assert.equal(userRules(), before);
    }
    const last = start(kernel);
    await last.sync();
    assert.equal(host.exec("nft", "list ruleset"), "");
  }));

test("user-added nftables rules survive a rebuild of weft's table (in-memory kernel)", async () => {
  const kernel = new MemoryKernel();
  await start(kernel).change(plan(table("first"), port(1)));
  const { definition } = table("first");
  const chains = { ...definition.chains, user: { rules: [rule("inet", [drop])] } };
  const mine = { key: ["ipv4_addr"] } as const;
  const theirs = { ...port(9), set: "mine", type: mine, element: { key: ["192.0.2.1"] } };
  kernel.addForeign([
    { ...table("first"), definition: { ...definition, sets: { ...sets, mine }, chains } },
    theirs,
  ]);
  const userRules = () =>
    kernel
      .all()
      .map(({ object }) => (object.kind === "nft-table" ? object.definition.chains.user?.rules.length : 0));
  for (const version of ["first", "second"]) {
    const next = start(kernel);
    next.stage(plan(table(version), port(1)));
    await next.sync();
    assert.deepEqual(await next.drift(), []);
    assert.deepEqual(
      userRules().filter((count) => count !== 0),
      [1],
    );
    assert.ok((await elements(kernel)).includes(identityOf(theirs)));
  }
  await start(kernel).sync();
  assert.deepEqual(kernel.all(), []);
});
