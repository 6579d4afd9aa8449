import assert from "node:assert/strict";
import { parseInterfaceAddress } from "../../../../src/core/index.ts";
import { hostNetns, MemoryKernel, type NftTableObject } from "../../../../src/linux/kernel/index.ts";
import { nftables } from "../../../../src/linux/kernel/netlink/index.ts";
import type { OnHost } from "../kernel-compliance.ts";

function tableOf(kernel: MemoryKernel): NftTableObject | undefined {
  const tables = kernel.all().flatMap(({ object }) => (object.kind === "nft-table" ? [object] : []));
  return tables.find(({ netns }) => netns === hostNetns);
}

export const onMemoryHost: OnHost = async (work) => {
  const kernel = new MemoryKernel();
  await work({
    kernel,
    netnsDir: "/test/netns",
    fileDir: "/test/files",
    addForeignLink: (name) =>
      kernel.addForeign([{ kind: "link", netns: hostNetns, name, spec: { type: "adopted" } }]),
    addForeignAddress: (link, address) =>
      kernel.addForeign([
        { kind: "address", netns: hostNetns, link, address: parseInterfaceAddress(address) },
      ]),
    addForeignChain: (family, table, chain) =>
      kernel.addForeignChains([{ netns: hostNetns, family, table, chain }]),
    removeForeignChain: (family, table, chain) =>
      kernel.removeForeignChains([{ netns: hostNetns, family, table, chain }]),
    addUserRule: () => {
      const found = tableOf(kernel);
      assert.ok(found !== undefined);
      const rules = [nftables.rule("inet", [nftables.drop])];
      const chains = { ...found.definition.chains, user: { rules }, more: { rules: [] } };
      kernel.addForeign([{ ...found, definition: { ...found.definition, chains } }]);
    },
    userRuleCount: () => tableOf(kernel)?.definition.chains.user?.rules.length ?? 0,
  });
};
