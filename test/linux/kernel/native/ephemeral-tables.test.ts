import assert from "node:assert/strict";
import { constants } from "node:os";
import { test } from "node:test";
import { KernelError } from "../../../../src/linux/kernel/kernel-error.ts";
import { EphemeralTables } from "../../../../src/linux/kernel/native/ephemeral-tables.ts";
import { NETLINK_NETFILTER, nftables } from "../../../../src/linux/kernel/netlink/index.ts";
import { withNetns } from "../../../support/netns-fixture.ts";

const definition = {
  family: "ip",
  table: "ephemeral",
  sets: {},
  chains: { current: { rules: [] } },
} as const;

for (const code of ["EINVAL", "EOPNOTSUPP"] as const)
  test(`holds an ordinary table until closed if the kernel rejects the owner flag with ${code}`, (t) =>
    withNetns(1, async ([ns]) => {
      const [socket, observer] = [ns.netlink(NETLINK_NETFILTER), ns.netlink(NETLINK_NETFILTER)];
      const error = new KernelError({
        errno: constants.errno[code],
        call: "NFT_MSG_NEWTABLE",
        object: "ephemeral",
      });
      t.mock.method(socket, "batch", () => [undefined, error], { times: 1 });
      const tables = new EphemeralTables(socket);
      tables.add(definition);
      assert.deepEqual(nftables.readTables(observer, () => true).definitions, [definition]);
      await tables.close();
      assert.deepEqual(nftables.listTables(observer), []);
    }));

test("replaces a table left by a crash, and tolerates its deletion by another process", () =>
  withNetns(1, async ([ns]) => {
    const other = ns.netlink(NETLINK_NETFILTER);
    nftables.commit(other, nftables.createTable({ ...definition, chains: { stale: { rules: [] } } }));
    const tables = new EphemeralTables(ns.netlink(NETLINK_NETFILTER));
    tables.add(definition);
    assert.deepEqual(nftables.readTables(other, () => true).definitions, [definition]);
    nftables.commit(other, nftables.deleteTable(definition));
    await tables.close();
    assert.deepEqual(nftables.listTables(other), []);
  }));
