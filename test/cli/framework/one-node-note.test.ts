import assert from "node:assert/strict";
import { test } from "node:test";
import type { Info } from "../../../src/api/index.ts";
import { fakeService } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const manager = { NodeId: "1".repeat(64), NodeRole: "manager", Nodes: 3 } as const;
const worker = { ...manager, NodeRole: "worker" } as const;

function run(line: string, membership: Partial<Info>) {
  const info = () => ({ ...fakeService().service.host.info(), ...membership });
  return weft(line.split(" "), { service: { info } });
}

const note = (advice: string) =>
  `weft: note: showing only node east. To see all 3 nodes, run weft ${advice}\n`;

for (const [line, advice] of [
  ["ps", "ps --all-nodes"],
  ["container list -a", "ps --all-nodes"],
  ["sandbox ls", "ps --all --all-nodes"],
  ["node ps", "ps --all-nodes"],
  ["volume ls", "volume ls --all-nodes"],
  ["images", "system df"],
  ["engine ls", "status"],
] as const)
  test(`weft ${line} says that it covers one node, and names a command that covers all`, async () => {
    const [alone, clustered] = [await run(line, {}), await run(line, manager)];
    assert.deepEqual([clustered.stdout, clustered.stderr], [alone.stdout, alone.stderr + note(advice)]);
    assert.doesNotMatch((await run(advice, manager)).stderr, /weft: (?!warning)/);
  });

for (const line of ["events", "events --until 0s", "flows", "flows -f", "system df"])
  test(`weft ${line} covers one node only on a worker`, async () => {
    const notesOn = async (node: Partial<Info>) =>
      (await run(line, node)).stderr.match(/^weft: note: .*\n/gm);
    assert.deepEqual(await notesOn(worker), [note(`${line.replace(/ -.*/, "")} on a manager`)]);
    assert.equal(await notesOn(manager), null);
  });

test("prints no note for scripts, for chosen nodes, or in a cluster of one", async () => {
  for (const line of ["ps -q", "ps --format json", "ps --all-nodes", "node ps east"])
    assert.equal((await run(line, manager)).stderr, "", line);
  assert.equal((await run("ps", { ...manager, Nodes: 1 })).stderr, "");
});

test("prints the list even if the daemon can't describe its cluster", async () => {
  const { status, stderr } = await weft(["ps"], { service: { info: () => assert.fail() } });
  assert.deepEqual([status, stderr], [0, ""]);
});
