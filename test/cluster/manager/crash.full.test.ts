import assert from "node:assert/strict";
import { test } from "node:test";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import type { Admission, ManagerAddress } from "../../../src/cluster/records/member-record.ts";
import { joinCluster } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { isWeftError, systemClock, systemRandom } from "../../../src/core/index.ts";
import { LmdbStore } from "../../../src/core/store/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { TestProcess } from "../../core/store/child-process.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { clientDeps, clientFor, nodeInfo } from "./manager-fixture.ts";

const nodes = 10;
const addressesPerNode = 10;
/** The manager is killed when the number of successful allocations reaches each of these values. */
const kills = [20, 50, 80];

test("no address is duplicated or leaked when the manager is killed three times during 100 allocations", {
  timeout: 120_000,
}, async (t) => {
  const path = temporaryDir(t);
  const inStore = async <T>(read: (manager: Manager, store: LmdbStore) => T): Promise<T> => {
    await using store = await LmdbStore.open({ path, schema: { version: 1, migrations: [] } });
    return read(new Manager(store, systemClock, systemRandom, [serviceFeature]), store);
  };
  const start = () => new TestProcess(t, "../../cluster/manager/serving-manager", [path]);
  const addressOf = async (program: TestProcess): Promise<ManagerAddress> => {
    await program.waitForLines(1);
    return { host: "127.0.0.1", port: Number(program.lines[0]) };
  };
  let program = start();
  let address = addressOf(program);
  const restart = async () => {
    await program.kill();
    program = start();
    return addressOf(program);
  };
  await address;
  const { token, network, subnet } = await inStore((manager) => {
    const [overlay = assert.fail()] = manager.networks();
    return {
      token: manager.authority.joinToken("worker"),
      network: overlay.id,
      subnet: overlay.subnets[0]?.subnet,
    };
  });

  let responses = 0;
  const allocate = async (member: Admission): Promise<readonly string[]> => {
    let allocated: readonly string[] = [];
    let revision = 0;
    while (allocated.length < addressesPerNode) {
      t.signal.throwIfAborted(); // stop retrying once the test has failed
      const client = clientFor(await address, member);
      const needed = { Chosen: [], Count: 1, Recall: false };
      const request = { Subnet: String(subnet), Kept: [...allocated], ...needed, Revision: revision };
      try {
        const { Addresses: given, Revision } = await client.call(
          managerRoutes.assignAddresses,
          request,
          network,
        );
        assert.ok(allocated.every((one) => given.includes(one)));
        allocated = given;
        revision = Revision;
      } catch (error) {
        if (!isWeftError(error, "RESPONSE_LOST") && !isWeftError(error, "MANAGER_UNREACHABLE")) throw error;
        continue;
      }
      if (kills.includes(++responses)) address = restart();
    }
    return allocated;
  };
  // Join all nodes first, because killing the manager would abort an in-flight join.
  const join = async (number: number) => joinCluster(clientDeps, await address, token, nodeInfo(number));
  const members = await Promise.all(Array.from({ length: nodes }, (_, i) => join(i + 1)));
  const allocated = (await Promise.all(members.map(allocate))).flat();
  assert.ok(responses >= Math.max(...kills));
  assert.equal(new Set(allocated).size, nodes * addressesPerNode);
  await program.kill();
  const taken = await inStore((_, store) =>
    [...store.range("taken/")].map(({ key }) => key.split("/").at(-1)),
  );
  assert.deepEqual(taken.sort(), allocated.toSorted());
});
