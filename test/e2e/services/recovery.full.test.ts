import assert from "node:assert/strict";
import { test } from "node:test";
import type { NamedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { withFlow } from "./flow-client.ts";
import { flowsPerTask, setWeight, vips, webOn, withVip } from "./vip-fixture.ts";

/** Lists the ruleset with handles, which change whenever a table is rewritten. */
const rulesOf = ({ path }: NamedNetns) =>
  runProgram(path, "nft", ["--handle", "--stateless", "list", "ruleset"]);

test("restarting weft does not interrupt connections to a service", () =>
  withVip(async ({ host, network, client }) => {
    await setWeight(host, "a", 1);
    await flowsPerTask(client, 1); // adds the task to the used-tasks set
    const before = await rulesOf(client);
    await withFlow(client, { address: vips.ipv4 }, async (send) => {
      const reply = await send();
      await host.controller.close();
      assert.deepEqual(await flowsPerTask(client, 2), { a: 2 });
      await host.open();
      assert.equal(await send(), reply);
    });

    const fake = await host.controller.dryRun();
    try {
      await fake.controller.setServices([webOn(network)]);
      assert.deepEqual(fake.steps(), []);
      await setWeight(fake, "b", 1);
      assert.match(JSON.stringify(fake.steps()), /one-of-2/);
    } finally {
      await fake.close();
    }
    assert.equal(await rulesOf(client), before);
    assert.deepEqual(await host.controller.drift(), []);
  }));

const table = "ip weft-services";
const replaced = (body: string) => `delete table ${table}\ntable ${table} {\n${body}\n}`;

/** nft scripts that corrupt the service table. Root inside a sandbox could run any of them. */
const attacks = {
  "deletes the table": `delete table ${table}`,
  "empties the maps": `flush map ${table} slots\nflush map ${table} services`,
  "makes the table dormant": `add table ${table} { flags dormant; }`,
  "adds a slot": `add element ${table} slots { ${vips.ipv4} . 1 : 10.88.0.99 }`,
  "adds a catch-all slot": `add element ${table} slots { * : 10.88.0.99 }`,
  "changes the map types": replaced(`
    map services { type ether_addr : mark; elements = { 02:00:00:00:00:01 : 1 }; }
    set slots { type ifname . inet_service; elements = { "x" . 1 }; }`),
  "uses ranges, wildcards and timeouts": replaced(`
    set services { type ipv4_addr; flags interval; elements = { 10.0.0.0/8, 200.0.0.0-255.255.255.255 }; }
    map slots { type ipv4_addr . inet_service : verdict; flags interval; elements = { 10.0.0.0/8 . 1-9 : drop }; }
    map rest { type ipv4_addr : verdict; elements = { * : drop }; }
    set brief { type ipv4_addr; flags timeout; elements = { 10.0.0.1 timeout 1h }; }`),
  "uses unsupported types": replaced(`
    counter seen {}
    map services { type ipv4_addr : counter; elements = { ${vips.ipv4} : "seen" }; }
    set slots { typeof ip dscp . tcp flags; elements = { cs1 . syn }; }
    map ranges { type ipv4_addr : interval ipv4_addr; elements = { 10.0.0.1 : 10.0.0.0/24 }; }`),
} as const;

for (const [attack, input] of Object.entries(attacks))
  test(`repairs a container's load balancing rules after its root user ${attack}`, () =>
    withVip(
      async ({ host, a: attacker, client }) => {
        const repair = async () => assert.deepEqual(await host.controller.repair(), []);
        const restart = () => host.controller.close().then(() => host.open());
        await setWeight(host, "a", 1);
        for (const [previous, next, recover] of [
          ["a", "b", repair],
          ["b", "a", restart],
        ] as const) {
          await runProgram(attacker.path, "nft", ["-f", "-"], { input });
          assert.notDeepEqual(await host.controller.drift(), []);
          await setWeight(host, next, 1);
          await setWeight(host, previous, 0);
          assert.deepEqual(await flowsPerTask(client, 3), { [next]: 3 });
          await recover();
          assert.deepEqual(await host.controller.drift(), []);
          assert.deepEqual(await flowsPerTask(attacker, 3), { [next]: 3 });
        }
      },
      ["follow-failed", "removal-failed"],
    ));
