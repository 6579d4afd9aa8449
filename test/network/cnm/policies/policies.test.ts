import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import { type Effect, identityOf, type Kernel } from "../../../../src/linux/kernel/index.ts";
import type { NewSandbox } from "../../../../src/network/cnm/index.ts";
import type { NameLookup } from "../../../../src/network/dns/index.ts";
import type { Policy } from "../../../../src/network/policy-rules/index.ts";
import { FixedFacts } from "../../../linux/facts/fixed-facts.ts";
import { type World, withFakeHost } from "../world.ts";

const closed: Policy = { name: "closed", network: "app", select: {}, ingress: [], egress: [] };

/** Defines a test on an in-memory host that has a network named `app` and records kernel calls. */
function policyTest(
  name: string,
  work: (
    fixture: Awaited<ReturnType<typeof fixtureIn>>,
    seen: { steps: string[]; effects: Effect[]; failNext?: boolean },
  ) => Promise<void>,
): void {
  const seen: Parameters<typeof work>[1] = { steps: [], effects: [] };
  const kernel = (real: Kernel): Kernel =>
    new Proxy(real, {
      get:
        (target, key: keyof Kernel) =>
        (first: never, ...others: never[]) => {
          if (key === "apply" && seen.failNext) {
            seen.failNext = false;
            throw new Error("no memory");
          }
          if (key === "apply")
            for (const { op, object } of first as Parameters<Kernel["apply"]>[0])
              seen.steps.push(`${op} ${identityOf(object)}`); // per `key`
          if (key === "run") seen.effects.push(...(first as Effect[])); // per `key`
          return Reflect.apply(target[key], target, [first, ...others]);
        },
    });
  test(name, () => withFakeHost(async (world) => work(await fixtureIn(world), seen), { kernel }));
}

async function fixtureIn(world: World) {
  const { facts } = world.bare;
  assert.ok(facts instanceof FixedFacts);
  facts.sysctls.set("net/bridge/bridge-nf-call-iptables", "0");
  await world.controller.createNetwork("bridge", "app", { ipam: { subnets: [{ subnet: "10.1.0.0/24" }] } });
  return {
    ...{ world, facts },
    set: (...policies: Policy[]) => world.controller.policies.set({ scope: "local", policies }),
    create: (name: string, more: NewSandbox = {}) =>
      world.controller.createSandbox(name, {
        endpoints: [{ network: world.controller.network("app") }],
        ...more,
      }),
  };
}

policyTest(
  "keeps policy rules in place for the entire lifetime of a container's interface",
  async ({ world, set, create }, { steps }) => {
    await set(closed);
    await create("first");
    steps.length = 0;
    const sandbox = await create("second");
    const at = (pattern: RegExp) => steps.findIndex((step) => pattern.test(step));
    assert.ok(
      at(/^create .*egress4/) >= 0 && at(/^create .*egress4/) < at(/^create link .*veth/),
      steps.join("\n"),
    );
    await sandbox.delete();
    await world.settle();
    assert.ok(at(/^delete .*weft-policy ports/) > at(/^delete link .*veth/), steps.join("\n"));
    steps.length = 0;
    await world.restart();
    assert.deepEqual([steps, await world.controller.drift()], [[], []]);
    await set();
    await world.settle();
    assert.deepEqual(
      world.fakeKernel.all().filter(({ object }) => /policy|bridge-netfilter/.test(identityOf(object))),
      [],
    );
  },
);

policyTest(
  "adds established connections to conntrack when the first policy is applied",
  async ({ set, create, facts }, { effects }) => {
    const [a, b] = [await create("a"), await create("b")];
    const socket = (own: number, port: number, peer: number, peerPort: number, isServer: boolean) => ({
      address: parseAddress(`10.1.0.${own}`),
      port,
      peer: parseAddress(`10.1.0.${peer}`),
      peerPort,
      isServer,
      isClosing: false,
      idleMs: 0,
    });
    facts.sockets.set(a.key, [socket(2, 40_000, 3, 80, false), socket(2, 81, 3, 40_001, true)]);
    facts.sockets.set(b.key, [socket(3, 80, 2, 40_000, true)]);
    await set(closed);
    await set({ ...closed, ingress: [{}] });
    const original = {
      source: "10.1.0.2",
      sourcePort: 40_000,
      destination: "10.1.0.3",
      destinationPort: 80,
      protocol: 6,
    };
    assert.deepEqual(
      effects.filter(({ effect }) => effect === "replace-flows"),
      [{ effect: "replace-flows", deleted: [], added: [{ original, zone: 0, isClosing: false }] }],
    );
  },
);

policyTest(
  "the resolver forwards arbitrary names only if egress to the nameserver is allowed",
  async ({ world, set, create }) => {
    const [known, unknown] = [await create("known"), await create("unknown", { labels: "unknown" })];
    const rulesWith = async (more: Partial<Policy>, { id } = known) => {
      await set({ ...closed, ...more });
      const { patterns, others } = world.controller.policies.nameRules(id);
      return [others, ...patterns].join();
    };
    assert.equal(await rulesWith({ egress: [{ to: [{ dns: "*.a.org" }] }] }), "refuse,*.a.org");
    assert.equal(
      await rulesWith({ egress: [{ to: [{ cidr: "192.0.2.53" }], ports: ["53/udp"] }] }),
      "forward",
    );
    assert.equal(await rulesWith({ egress: [{ to: [{ cidr: "192.0.2.54" }] }, { ports: [443] }] }), "refuse");
    assert.deepEqual([await rulesWith({ mode: "audit" }), await rulesWith({}, unknown)], ["forward", "wait"]);
    assert.equal(world.resources.all.filter(({ type }) => type === "dns-rules").length, 2);
    const [inside, outside] = [
      await create("inside", { dns: ["10.1.0.2"] }),
      await create("outside", { dns: ["192.0.2.9"] }),
    ];
    assert.equal(
      await rulesWith(
        { egress: [{ to: [{ container: "known" }], ports: ["53/udp"] }, { to: [{ dns: "a.org" }] }] },
        inside,
      ),
      "forward,a.org",
    );
    assert.deepEqual(world.controller.policies.nameRules(outside.id).servers, [
      { address: "192.0.2.9", netns: "host" },
    ]);
  },
);

policyTest(
  "a DNS rule allows the resolved external addresses for the querying container, up to a limit",
  async ({ world, set, create, facts }, { effects }) => {
    facts.localAddresses = [{ address: parseAddress("192.0.2.1") }];
    await set({ ...closed, egress: [{ to: [{ dns: "*.a.org" }] }] });
    const { id } = await create("box");
    const lookUp = async (name: string, ...addresses: string[]) => {
      effects.length = 0;
      const lookup: NameLookup = { sandbox: id, name, addresses: addresses.map(parseAddress), lost: 0 };
      await world.notifyLookup(lookup);
      const keys = (which: "renewed" | "deleted") =>
        effects.flatMap((one) =>
          one.effect === "renew-elements" ? one[which].map(({ element }) => element.key.slice(1)) : [],
        );
      return { renewed: keys("renewed"), deleted: keys("deleted") };
    };
    const first = [["203.0.113.1", "10.1.0.2"]];
    assert.deepEqual(
      (
        await lookUp(
          "x.a.org",
          "203.0.113.1",
          "10.1.0.9",
          "192.0.2.1",
          "127.0.0.1",
          "169.254.169.254",
          "100.100.100.200",
          "168.63.129.16",
          "192.0.0.192",
          "fd20:ce::254",
          "2001:db8::1",
        )
      ).renewed,
      first,
    );
    assert.deepEqual((await lookUp("x.b.org", "203.0.113.2")).renewed, []);
    assert.deepEqual(
      (await lookUp("y.a.org", ...Array.from({ length: 998 }, (_, at) => `198.18.${at >> 8}.${at & 255}`)))
        .deleted,
      first,
    );
  },
);

policyTest("reports containers where a policy does not apply as intended", async ({ world, set, create }) => {
  await (await create("docked")).update({ engine: { engineNetworks: ["own"] } });
  await create("waiting", { labels: "unknown" });
  await create("poser", { labels: { given: {}, ofImage: { role: "api", other: "1" } } });
  await create("vpn", {
    labels: { given: { "weft.allowed-addresses": "192.168.7.0/24, 10.1.0.250" }, ofImage: {} },
  });
  await assert.rejects(
    create("wrong", { labels: { given: { "weft.allowed-addresses": "all" }, ofImage: {} } }),
    /invalid label weft.allowed-addresses/,
  );
  assert.deepEqual(world.controller.policies.gaps(), []);
  await set({ ...closed, ingress: [{ from: [{ labels: { role: "api" } }] }] });
  assert.deepEqual(
    world.controller.policies.gaps().map(({ text }) => text),
    [
      "docked is also on the container engine's network own, where policies are not enforced",
      "waiting is isolated because its container engine has not reported its labels",
      "poser inherits the label role=api from its image, and image labels do not grant access",
      "vpn can use 192.168.7.0/24 through its weft.allowed-addresses label, but its policy rules do not cover those addresses",
    ],
  );
});

policyTest(
  "keeps each network's previous policies when the kernel rejects an update",
  async ({ world, set, create }, seen) => {
    const other = { ...closed, name: "other", network: "other" };
    await create("box");
    await set(closed, other);
    seen.failNext = true;
    await assert.rejects(set({ ...closed, ingress: [{}] }, other), /no memory/);
    await world.restart();
    assert.deepEqual(
      world.controller.policies.list("local").toSorted((a, b) => a.name.localeCompare(b.name)),
      [closed, other],
    );
  },
);

policyTest(
  "audit mode installs no port filters, and DNS rules apply even when port 53 is allowed",
  async ({ world, set, create }) => {
    await create("box");
    await set({ ...closed, mode: "audit" });
    assert.deepEqual(
      world.fakeKernel.all().filter(({ object }) => /policy/.test(identityOf(object))),
      [],
    );
    await set({ ...closed, egress: [{ ports: ["53/udp"] }, { to: [{ dns: "a.org" }] }] });
    assert.equal(world.resources.all.filter(({ type }) => type === "dns-rules").length, 1);
  },
);

policyTest(
  "turns the verdict cache back on once per burst of changes, with a new mark",
  async ({ world, set, create }, seen) => {
    const marks = async () => {
      await world.settle();
      return seen.effects.splice(0).flatMap((one) => (one.effect === "cache-verdicts" ? one.mark.bits : []));
    };
    await create("a");
    assert.deepEqual(await marks(), []);
    await set(closed);
    await create("b");
    assert.deepEqual(await marks(), [0x8010_0000]);
    assert.deepEqual(await marks(), []);
    await create("c");
    assert.deepEqual(await marks(), [0x8020_0000]);
  },
);
