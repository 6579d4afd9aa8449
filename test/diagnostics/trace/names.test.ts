import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import type { TracedLookup, TraceTarget } from "../../../src/diagnostics/trace/rpcs.ts";
import {
  explainUnresolved,
  nameHops,
  type TraceOrigin,
} from "../../../src/diagnostics/trace/verdict/names.ts";

const web: TraceOrigin = { name: "web", node: "node1", isHost: false, isTask: false };
const resolver = { queried: ["127.0.0.11"], upstream: ["fd00::53"] };
const targetOf = (lookup: Partial<TracedLookup>, networks = ["app"]): TraceTarget => ({
  ...{ networks, probes: [], hasNoFreePort: false, nodes: [] },
  lookup: { result: "none", addresses: [], queried: ["10.0.0.53"], ...lookup },
});

interface TestCase {
  readonly lookup?: Partial<TracedLookup>;
  readonly asker?: Partial<TraceOrigin>;
  /**
   * The client's networks. `theirs` lists the target's networks, and may include `far`, a bridge network on
   * another node.
   */
  readonly own?: string[];
  readonly theirs?: readonly string[];
}

const cases: readonly (readonly [TestCase, RegExp])[] = [
  [{ lookup: { result: "other family" } }, /^unknown-name: web cannot resolve db to an IPv6 address/],
  [{ lookup: { result: "silent", queried: [] } }, /^dns-server-unreachable: web has no DNS servers/],
  [
    { lookup: { result: "silent" } },
    /^dns-server-unreachable: web received no response .*trace web 10.0.0.53:53\/udp/,
  ],
  [{ lookup: { result: "silent" }, theirs: ["app"] }, /^dns-server-unreachable: web received no response/],
  [{ lookup: { result: "failed" } }, /^dns-server-unreachable: DNS server 10.0.0.53 failed .*trace web /],
  [{ lookup: { result: "silent", ...resolver } }, /^dns-server-unreachable: .*trace node1 \[fd00::53\]:53/],
  [{ lookup: { result: "failed", upstream: [] } }, /^unknown-name: No container or service is named db/],
  [{}, /^unknown-name: No container or service is named db/],
  [
    { own: ["none"], lookup: { result: "silent", queried: [] } },
    /^no-shared-network: web is not connected to a network/,
  ],
  [{ own: [], asker: { isHost: true }, lookup: { result: "silent" }, theirs: ["app"] }, /web is a host, and/],
  [{ theirs: ["app"] }, /^unknown-name: web shares network app .* does not use the embedded DNS server/],
  [{ theirs: ["app"], lookup: resolver }, /^unknown-name: .* node1 has no DNS record for db on that network/],
  [{ theirs: ["host"] }, /^no-shared-network: .* --network host, .* the address of its node/],
  [{ theirs: ["none"] }, /^no-shared-network: .* --network none, .* Recreate it/],
  [{ theirs: ["bridge", "back"] }, /^no-shared-network: .*`weft network connect back web`/],
  [{ theirs: ["back"], asker: { name: "web.1.1f", isTask: true } }, /service update --network-add back web`/],
  [
    { own: ["bridge"], theirs: ["bridge"] },
    /do not share a network with DNS service discovery. Create a network/,
  ],
  [{ own: ["far"], theirs: ["far"] }, /do not share a network with DNS service discovery. Create a network/],
];

for (const [testCase, expected] of cases)
  test(`explains why a name does not resolve: ${JSON.stringify(testCase)}`, () => {
    const { lookup = {}, asker, own, theirs } = testCase;
    const sameName = theirs && {
      text: "container db on node2",
      networks: theirs.map((name) => ({ name, isReachable: name !== "far" })),
    };
    const { cause, verdict, advice } = explainUnresolved(
      { ...web, ...asker },
      "db",
      targetOf(lookup, own),
      sameName,
    );
    assert.match(`${cause}: ${verdict} ${advice}`, expected);
  });

test("a trace's first hop shows how the target name was resolved", () => {
  const addresses = [parseAddress("10.0.0.2")];
  const textOf = (target: TraceTarget) =>
    nameHops(web, "db", target).map(({ Step, Text }) => `${Step}: ${Text}`);
  assert.deepEqual(
    [
      targetOf({ result: "address", addresses }),
      targetOf({}),
      targetOf({ result: "node", addresses }),
      {
        ...targetOf({ result: "found", addresses }),
        service: { name: "db", isVip: true, tasks: 1, prefersLocal: false },
      },
    ].flatMap(textOf),
    [
      "lost: cannot resolve db via 10.0.0.53",
      "name: db is a node, 10.0.0.2; web itself cannot resolve this name",
      "name: db is a service, 10.0.0.2, resolved by 10.0.0.53",
    ],
  );
});
